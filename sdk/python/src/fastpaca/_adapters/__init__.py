"""Private parts of the framework adapters. The client imports none of them."""
