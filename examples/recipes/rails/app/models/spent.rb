class Spent < ActiveRecord::Base
  self.table_name = "spent"

  # Takes a message as ReceiveMessage returns it. Whatever the result, commit and delete it from the queue.
  def self.apply(message)
    customer = message["Attributes"]["MessageGroupId"]
    deduplication_id = message["Attributes"]["MessageDeduplicationId"]
    type = message["MessageAttributes"]["aggregate-type"]["StringValue"]
    id = message["MessageAttributes"]["outbox-id"]["StringValue"].to_i
    transaction do
      deduplicate = sanitize_sql(["SELECT messages.outbox_deduplicate('billing', ?, ?, ?, ?, ?) AS result",
                                  deduplication_id, type, customer, id, JSON.generate(message)])
      result = connection.execute(deduplicate).first["result"]
      # `next`, because some versions of Rails roll back on `return`
      next result unless result == "new"

      spent = create_with(cents: 0).find_or_create_by!(customer: customer)
      spent.increment!(:cents, JSON.parse(message["Body"])["cents"])
      result
    end
  end

  # Late messages that an operator has admitted. Apply them before each receive.
  def self.admitted
    rows = connection.execute("SELECT message FROM messages.outbox_admitted('billing')")
    rows.map { |row| JSON.parse(row["message"]) }
  end
end
