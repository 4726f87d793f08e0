ENV["RAILS_ENV"] = "test"
require_relative "../../config/environment"
require "rails/test_help"

class OrderTest < ActiveSupport::TestCase
  test "an order leads to its message" do
    order = Order.place!("customer-8", 1999)
    messages = Order.connection.select_rows("SELECT aggregate_id, event_type, payload->>'id' FROM messages.outbox")
    assert_equal [["customer-8", "OrderPlaced", order.id.to_s]], messages
  end
end

# The same test without the rollback.
class CommittedOrderTest < OrderTest
  self.use_transactional_tests = false
  teardown { Order.connection.execute("TRUNCATE orders, messages.outbox") }
end
