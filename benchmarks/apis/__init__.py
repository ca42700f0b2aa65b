"""`make bench-apis`: each API of one broker, in a small and a wide form, on kstore and on Kafka.

It runs on the sites, the meter and the requests of `benchmarks.growth`.

wire       prepared requests, and connections that keep their responses for a later check
events     the records of all producers
login      the requests of a SASL login
scene      the brokers of one side, as a row or a load uses them
stage      the settings and listeners with which they start
producer   the small producer that runs beside each measurement
timing     the CPU time and the longest wait of one run
rows       a row for each API and form
loads      named loads, such as a scrape or a start after a crash
contest    the brokers, the warm-up and the pairs of each row or load
report     the tables and the verdict
page       the worst regular row in README.md
check      selects the rows and loads, and runs them
"""
