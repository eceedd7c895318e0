import java.io.File;
import java.security.KeyStore;
import javax.net.ssl.*;

/** TLS settings of the Java clients and the Java server. */
class Tls {
    static final char[] PASSWORD = "secret".toCharArray();
    static KeyStore authorities;

    static synchronized SSLContext context(String protocol, String identity) throws Exception {
        if (authorities == null) {
            authorities = KeyStore.getInstance(new File("ca.p12"), PASSWORD);
        }
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(authorities);
        var keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(identity.equals("none") ? null : KeyStore.getInstance(new File(identity + ".p12"), PASSWORD), PASSWORD);
        var context = SSLContext.getInstance(protocol);
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        return context;
    }
}
