"""The commands, the console and the test fixtures."""
