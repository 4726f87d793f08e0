class CreateOutbox < ActiveRecord::Migration[6.1]
  def up
    # the output of `outbox migrate --print --schema messages`
    connection.execute(File.read(File.join(__dir__, "outbox.sql"), encoding: "UTF-8"))
  end

  # The outbox stays: it may have unsent messages.
  def down; end
end
