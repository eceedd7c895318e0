import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Security;
import java.util.Hashtable;
import javax.naming.directory.InitialDirContext;

/** Repeats the lookups of a plan, each in a thread, and logs their results. plan.rs describes both formats. */
public class Client {
    /** InetAddress cannot ask for one type, so this uses JNDI. */
    static String lookUpType(String name, String type) throws Exception {
        var settings = new Hashtable<String, String>();
        settings.put("java.naming.factory.initial", "com.sun.jndi.dns.DnsContextFactory");
        settings.put("com.sun.jndi.dns.timeout.initial", "2000");
        settings.put("com.sun.jndi.dns.timeout.retries", "2");
        var context = new InitialDirContext(settings);
        try {
            return context.getAttributes(name, new String[] {type}).size() > 0 ? "ok" : "no records";
        } finally {
            context.close();
        }
    }

    static void lookUp(String mode, String name) {
        long start = System.currentTimeMillis();
        String result = "ok";
        try {
            switch (mode) {
                case "ipv4" -> result = lookUpType(name, "A");
                case "ipv6" -> result = lookUpType(name, "AAAA");
                default -> InetAddress.getAllByName(name);
            }
        } catch (Exception error) {
            result = error.toString();
        }
        System.out.println(start + " " + (System.currentTimeMillis() - start) + " " + mode + " " + name + " " + result);
    }

    public static void main(String[] arguments) throws Exception {
        Security.setProperty("networkaddress.cache.ttl", "0");
        Security.setProperty("networkaddress.cache.negative.ttl", "0");
        var plan = Files.readAllLines(Path.of(arguments[0]));
        while (true) {
            for (String line : plan) {
                String[] step = line.split(" ");
                new Thread(() -> lookUp(step[1], step[2])).start();
                Thread.sleep(Long.parseLong(step[0]));
            }
        }
    }
}
