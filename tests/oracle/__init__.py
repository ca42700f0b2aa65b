"""Reference implementations in slow, plain Python. Tests compare the native code with them."""
