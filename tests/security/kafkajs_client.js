// Usage: node kafkajs_client.js ADDRESS AUTHORITY_FILE USER PASSWORD TOPIC. Prints "ok" or the name of the error.
const { readFileSync } = require("fs");
const { Kafka, logLevel } = require("kafkajs");

const [address, authority, username, password, topic] = process.argv.slice(2);
const producer = new Kafka({
  brokers: [address],
  ssl: { ca: [readFileSync(authority)] },
  sasl: { mechanism: "scram-sha-512", username, password },
  connectionTimeout: 30000,
  logLevel: logLevel.NOTHING,
}).producer();

producer
  .connect()
  .then(() => producer.send({ topic, messages: [{ value: "kafkajs" }] }))
  .then(() => "ok", (error) => error.name)
  .then(console.log)
  .finally(() => producer.disconnect());
