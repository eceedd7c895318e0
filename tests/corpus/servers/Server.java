import com.sun.net.httpserver.*;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.concurrent.Executors;

/** Server OPTION PORT:TRANSPORT:IDENTITY...: serves with the JDK's HttpServer. */
public class Server {
    static void handle(HttpExchange exchange) throws IOException {
        var path = exchange.getRequestURI().getPath().substring(1);
        exchange.getRequestBody().readAllBytes();
        try (exchange) {
            switch (path) {
                case "hang" -> Thread.sleep(3_600_000);
                case "poll" -> Thread.sleep(9000);
                case "close" -> exchange.getResponseHeaders().set("Connection", "close");
            }
            if (path.equals("small")) {
                exchange.sendResponseHeaders(204, -1);
            } else if (!path.equals("drop")) {
                exchange.sendResponseHeaders(path.matches("\\d+") ? Integer.parseInt(path) : 200, 200);
                exchange.getResponseBody().write("x".repeat(200).getBytes());
            }
        } catch (InterruptedException error) {
            throw new IOException(error);
        }
    }

    static HttpServer create(String transport, String identity) throws Exception {
        if (transport.equals("plain")) {
            return HttpServer.create();
        }
        var context = Tls.context("TLS", identity);
        var tls = context.createSSLEngine().getSSLParameters();
        tls.setProtocols(new String[] {transport.endsWith("12") ? "TLSv1.2" : "TLSv1.3"});
        tls.setNeedClientAuth(transport.contains("mtls"));
        var server = HttpsServer.create();
        server.setHttpsConfigurator(new HttpsConfigurator(context) {
            @Override
            public void configure(HttpsParameters parameters) {
                parameters.setSSLParameters(tls);
            }
        });
        return server;
    }

    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "idle" -> {
                System.setProperty("sun.net.httpserver.idleInterval", "2");
                System.setProperty("sun.net.httpserver.clockTick", "100");
            }
            case "hello-retry" -> System.setProperty("jdk.tls.namedGroups", "secp384r1");
            case "chacha20" -> System.setProperty("jdk.tls.server.cipherSuites",
                    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256");
            case "cbc" -> System.setProperty("jdk.tls.server.cipherSuites",
                    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384,TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA");
        }
        for (var listener : Arrays.copyOfRange(args, 1, args.length)) {
            var parts = listener.split(":");
            var server = create(parts[1], parts[2]);
            server.bind(new InetSocketAddress(Integer.parseInt(parts[0])), 100);
            server.setExecutor(Executors.newCachedThreadPool());
            server.createContext("/", Server::handle);
            server.start();
        }
    }
}
