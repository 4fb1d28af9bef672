// Calls the AWS SDK for JavaScript for drivers.py.
const readline = require('node:readline');
const sns = require('@aws-sdk/client-sns');
const sqs = require('@aws-sdk/client-sqs');

const decode = (name, value) => (name === 'BinaryValue' ? Buffer.from(value, 'base64') : value);
const encode = (name, value) => (name === 'BinaryValue' ? Buffer.from(value).toString('base64') : value);

async function main() {
  const clients = {};
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const { endpoint, action, input } = JSON.parse(line, decode);
    const [sdk, Client] = action.startsWith('sns:') ? [sns, sns.SNSClient] : [sqs, sqs.SQSClient];
    const client = (clients[Client.name + endpoint] ??= new Client({ endpoint }));
    const result = await client.send(new sdk[`${action.replace('sns:', '')}Command`](input))
      .catch((e) => ({ error: `${e.constructor.name} ${e.name} ${e.Code} ${e.message}` }));
    console.log(JSON.stringify(result, encode));
  }
}

main();
