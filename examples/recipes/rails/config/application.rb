require "rails"
require "active_record/railtie"
require "rails/test_unit/railtie"

class Shop < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.eager_load = false
  # schema.rb has no functions or triggers, so a database loaded from it would have no outbox.
  config.active_record.schema_format = :sql
end
