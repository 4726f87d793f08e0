import os

# Before `shop` creates its engine.
os.environ["DATABASE_URL"] = os.environ["TEST_DATABASE_URL"]
