// Calls an AWS SDK for JavaScript 2 from before the JSON protocol, for drivers.py.
const readline = require('node:readline');
const SQS = require('aws-sdk/clients/sqs');

const decode = (name, value) => (name === 'BinaryValue' ? Buffer.from(value, 'base64') : value);
const encode = (name, value) => (name === 'BinaryValue' ? Buffer.from(value).toString('base64') : value);

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const { endpoint, action, input } = JSON.parse(line, decode);
    const sqs = new SQS({ endpoint });
    // This SDK sends each request to the host of its QueueUrl.
    if (input.QueueUrl) input.QueueUrl = endpoint + new URL(input.QueueUrl).pathname;
    const result = await sqs[action[0].toLowerCase() + action.slice(1)](input).promise()
      .catch((e) => ({ error: `${e.code} ${e.message}` }));
    console.log(JSON.stringify(result, encode));
  }
}

main();
