// The application behind the proxies. It listens on IPv4 only.
const http = require('http');

// The long polls that wait. There is never any news for them.
const polls = new Set();

const server = http.createServer((request, response) => {
  if (request.url === '/poll') {
    polls.add(response);
    response.on('close', () => polls.delete(response));
  } else {
    response.end('hello');
  }
});
server.listen(8080, '0.0.0.0');

process.on('SIGTERM', () => {
  for (const response of polls) response.writeHead(204, { connection: 'close' }).end();
  server.close(() => process.exit());
  // Connections that are kept alive would hold the server open.
  setTimeout(() => process.exit(), 2000);
});
