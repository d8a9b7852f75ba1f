// Sends and receives a message with rhea over the standard WebSocket API, and prints it and the close code.
const rhea = require('../javascript/node_modules/rhea');

class Reporting extends WebSocket {
  constructor(url, protocols) {
    super(url, protocols);
    this.addEventListener('close', (event) => console.log(event.code));
  }
}

const [url, username, password] = process.argv.slice(2);
const details = rhea.websocket_connect(Reporting)(url, ['amqp']);
const connection = rhea.connect({ connection_details: details, username, password, reconnect: false });
connection.open_sender('queue://rhea').once('sendable', ({ sender }) => sender.send({ body: 'hello' }));
connection.open_receiver('queue://rhea').on('message', ({ message }) => {
  console.log(message.body);
  connection.close();
});
