import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Cases of JMS, and the program that runs them: each with a connection of its own to the broker at BROKER. A line of
 * output is "PASS name", or "FAIL name: why". Arguments are the names of the cases to run, or none for all.
 */
final class Cases {
    /** A case that takes longer is a fault. */
    private static final int SECONDS = 30;

    /** What a case does. */
    interface Body {
        void run(Client client) throws Exception;
    }

    private static final class Case {
        final String name;
        final String options;
        final Body body;

        Case(String name, String options, Body body) {
            this.name = name;
            this.options = options;
            this.body = body;
        }
    }

    private final List<Case> cases = new ArrayList<>();

    void add(String name, Body body) {
        addWith("", name, body);
    }

    /** A case whose connection has options in its URL, as "&amp;name='value'". */
    void addWith(String options, String name, Body body) {
        cases.add(new Case(name, options, body));
    }

    public static void main(String[] arguments) {
        Cases cases = new Cases();
        Messages.addTo(cases);
        Sessions.addTo(cases);
        Destinations.addTo(cases);
        Branches.addTo(cases);
        ExecutorService threads = Executors.newCachedThreadPool();
        List<String> only = Arrays.asList(arguments);
        for (Case each : cases.cases) {
            if (only.isEmpty() || only.contains(each.name)) {
                System.out.println(run(each, threads));
            }
        }
        // A case that hangs keeps a thread.
        System.exit(0);
    }

    private static String run(Case each, ExecutorService threads) {
        Future<?> running = threads.submit(() -> {
            try (Client client = new Client(each.options)) {
                each.body.run(client);
            }
            return null;
        });
        try {
            running.get(SECONDS, TimeUnit.SECONDS);
            return "PASS " + each.name;
        } catch (ExecutionException error) {
            StringWriter trace = new StringWriter();
            error.getCause().printStackTrace(new PrintWriter(trace));
            return "FAIL " + each.name + ": " + trace.toString().strip().replace("\n", " | ");
        } catch (TimeoutException error) {
            return "FAIL " + each.name + ": not done within " + SECONDS + " s";
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void equal(Object expected, Object found) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    static void check(boolean condition, String what) {
        if (!condition) {
            throw new AssertionError("it is not so that " + what);
        }
    }
}
