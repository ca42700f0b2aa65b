// Usage: node kafkajs_subscribe.js ADDRESS TOPIC. Subscribes to a topic that does not exist, and sends it a record.
// Prints the consumed value, or the type of the error.
const { Kafka, logLevel } = require("kafkajs");

const [address, topic] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING });

async function main() {
  const consumer = kafka.consumer({ groupId: topic });
  const producer = kafka.producer();
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await producer.connect();
  await producer.send({ topic, messages: [{ value: "consumed" }] });
  return new Promise((resolve, reject) =>
    consumer.run({ eachMessage: async ({ message }) => resolve(`${message.value}`) }).catch(reject),
  );
}

main()
  .catch((error) => error.type || error.name)
  .then((outcome) => {
    console.log(outcome);
    process.exit(0);
  });
