// The client in Node. calls.rs describes its output.
const dgram = require('dgram');
const http = require('http');
const net = require('net');
const { setTimeout: pause } = require('timers/promises');
const { promisify } = require('util');

// Both are defaults since Node 20.
net.setDefaultAutoSelectFamily(true);
http.globalAgent = new http.Agent({ keepAlive: true, timeout: 5000 });

async function repeat(habit, milliseconds, call) {
  let [successes, failures, lastError] = [0, 0, ''];
  for (;;) {
    try {
      await call();
      successes++;
    } catch (error) {
      failures++;
      lastError = `${error} ${error.code}`;
    }
    console.log(`calls ${habit} ${successes} ${failures} ${lastError}`);
    await pause(milliseconds);
  }
}

function get(url, options) {
  return new Promise((resolve, reject) => {
    const request = http.get(url, { signal: AbortSignal.timeout(20000), ...options }, (response) => {
      if (response.statusCode >= 300) reject(new Error(`status ${response.statusCode}`));
      response.on('error', reject).on('end', resolve).resume();
    });
    request.on('error', reject);
  });
}

async function poll() {
  const signal = AbortSignal.timeout(10000);
  try {
    await get('http://nginx/poll', { signal });
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

const socket = dgram.createSocket('udp4');
const send = promisify(socket.send.bind(socket));

repeat('web-through-nginx', 500, () => get('http://nginx/'));
repeat('web-ipv6-then-ipv4', 1000, () => get('http://web-dual:8080/', { agent: false }));
for (const number of [1, 2, 3]) repeat(`web-long-poll-${number}`, 100, poll);
repeat('statsd', 500, () => send('requests:1|c', 8125, '127.0.0.1'));
repeat('multicast', 2000, () => send('M-SEARCH * HTTP/1.1\r\nST: ssdp:all\r\n\r\n', 1900, '239.255.255.250'));
process.on('SIGTERM', () => process.exit());
