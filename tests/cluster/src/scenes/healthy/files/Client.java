// The client in Java. calls.rs describes its output. With arguments, it only looks up these names.

import java.io.IOException;
import java.net.ConnectException;
import java.net.DatagramPacket;
import java.net.DatagramSocket;
import java.net.InetSocketAddress;
import java.net.MulticastSocket;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;

public class Client {
    interface Call {
        void run() throws Exception;
    }

    static void repeat(String habit, int milliseconds, Call call) {
        new Thread(() -> {
            int successes = 0, failures = 0;
            String lastError = "";
            while (true) {
                try {
                    call.run();
                    successes++;
                } catch (Exception error) {
                    failures++;
                    lastError = error.toString();
                }
                System.out.println("calls " + habit + " " + successes + " " + failures + " " + lastError);
                try {
                    Thread.sleep(milliseconds);
                } catch (InterruptedException stop) {
                    return;
                }
            }
        }).start();
    }

    static void get(HttpClient client, String url) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url)).build();
        int status = client.send(request, HttpResponse.BodyHandlers.discarding()).statusCode();
        if (status != 200) throw new IOException("status " + status);
    }

    static void pingFirstThatListens(String... hosts) throws IOException {
        for (String host : hosts) {
            try (var socket = new Socket(host, 6379)) {
                socket.getOutputStream().write("PING\r\n".getBytes());
                String reply = new String(socket.getInputStream().readNBytes(7));
                if (!reply.equals("+PONG\r\n")) throw new IOException(reply.trim());
                return;
            } catch (ConnectException refused) {
                // The next host may listen.
            }
        }
        throw new IOException("no host listens");
    }

    static void send(DatagramSocket socket, String text, String host, int port) throws IOException {
        socket.send(new DatagramPacket(text.getBytes(), text.length(), new InetSocketAddress(host, port)));
    }

    static void lookUp(String[] names) {
        int failed = 0;
        for (String name : names) {
            try {
                java.net.InetAddress.getAllByName(name);
            } catch (java.net.UnknownHostException error) {
                failed++;
            }
        }
        System.out.println("failed " + failed + ".");
    }

    public static void main(String[] arguments) throws IOException {
        if (arguments.length > 0) {
            lookUp(arguments);
            return;
        }
        var http = HttpClient.newHttpClient();
        var syslog = new Socket("rsyslog", 514).getOutputStream();
        // Below the ephemeral ports, which another socket may get.
        var discovery = new MulticastSocket(24327);
        var statsd = new DatagramSocket();
        discovery.joinGroup(new InetSocketAddress("224.2.2.3", 0), null);
        String postgres = System.getenv("POSTGRES_POD"), redis = System.getenv("REDIS_POD");

        repeat("web-through-haproxy", 500, () -> get(http, "http://haproxy/"));
        repeat("server-list", 1000, () -> pingFirstThatListens(postgres, redis));
        repeat("syslog", 2000, () -> syslog.write("<14>java: still running\n".getBytes()));
        repeat("statsd", 500, () -> send(statsd, "requests:1|c", redis, 8125));
        repeat("multicast", 1000, () -> send(discovery, "join", "224.2.2.3", 24327));
    }
}
