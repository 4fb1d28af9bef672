// Helpers that the Java programs share.
import java.io.FileInputStream;
import java.io.IOException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.*;
import java.util.concurrent.Callable;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

class Support {
    static final String[] URLS = System.getenv("AMQP_URL").split(",");
    static final int TIMEOUT_MS = 60000;
    static int names;

    static String newName() { return System.getenv("COMPAT_PREFIX") + "-" + names++; }

    static SSLContext trusting(String caFile) throws Exception {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null);
        store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(caFile)));
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    static void expect(Object actual, Object wanted) {
        if (!Objects.deepEquals(actual, wanted)) throw new AssertionError("got " + actual + " instead of " + wanted);
    }

    static void waitFor(Callable<Boolean> condition, String what) throws Exception {
        for (long end = System.currentTimeMillis() + TIMEOUT_MS; !condition.call(); Thread.sleep(20)) {
            if (System.currentTimeMillis() > end) throw new AssertionError("timed out waiting for " + what);
        }
    }

    static Process nodes(String... words) throws IOException {
        List<String> command = new ArrayList<>(List.of(words));
        command.add(0, System.getenv("COMPAT_NODES"));
        return new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    // Returns the number that a command of the program `nodes` prints.
    static long ask(String... words) throws IOException {
        return Long.parseLong(new String(nodes(words).getInputStream().readAllBytes()).trim());
    }

    static int leaderOf(String queue) throws IOException { return (int) ask("leader", queue); }

    // Calls the method testNAME of an instance for each requested feature, prints the verdicts, and exits.
    static <T> void runFeatures(Class<T> tests, Callable<T> instance) throws Exception {
        for (String feature : System.getenv("COMPAT_FEATURES").split(" ")) {
            var test = Arrays.stream(tests.getDeclaredMethods())
                .filter(method -> method.getName().equalsIgnoreCase("test" + feature.replace("-", ""))).findAny().orElseThrow();
            try {
                test.invoke(instance.call());
                System.out.println("pass " + feature);
            } catch (java.lang.reflect.InvocationTargetException e) {
                Throwable failure = e.getCause();
                var frame = Arrays.stream(failure.getStackTrace()).filter(f -> f.getMethodName().equals(test.getName())).findAny();
                System.out.println("fail " + feature + " " + frame.orElse(null) + " " + failure + " " + failure.getCause());
            }
            if (feature.startsWith("kill")) nodes("start").waitFor();
        }
        System.exit(0);
    }
}
