desc "Place three orders"
task place: :environment do
  [100, 200, 300].each { |cents| Order.place!("customer-7", cents) }
end

desc "Apply messages from standard input, one in each line"
task consume: :environment do
  Spent.admitted.each { |message| puts Spent.apply(message) }
  $stdin.each_line { |line| puts Spent.apply(JSON.parse(line)) }
end
