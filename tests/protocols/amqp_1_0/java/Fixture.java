import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.TimeUnit;

/** The base of the test classes. Each test runs on a new instance. */
abstract class Fixture implements AutoCloseable {
    /** The limit of one wait, in milliseconds. It is below the runner's limit, so that a failure has a stack trace. */
    static final long TIMEOUT = 30_000;

    String url;
    String name;
    private final Deque<AutoCloseable> resources = new ArrayDeque<>();

    interface Action {
        void run() throws Exception;
    }

    abstract void setUp() throws Exception;

    /** Closes the resource after the test. */
    <T extends AutoCloseable> T own(T resource) {
        resources.push(resource);
        return resource;
    }

    @Override
    public void close() throws Exception {
        for (AutoCloseable resource : resources) {
            resource.close();
        }
    }

    static <T> T next(BlockingQueue<T> events) throws InterruptedException {
        return Objects.requireNonNull(events.poll(TIMEOUT, TimeUnit.MILLISECONDS), "nothing arrived");
    }

    static void equal(Object expected, Object found) {
        if (!Objects.deepEquals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    static Exception fails(Class<? extends Exception> expected, Action action) {
        try {
            action.run();
        } catch (Exception error) {
            if (expected.isInstance(error)) {
                return error;
            }
            throw new AssertionError("expected " + expected, error);
        }
        throw new AssertionError("expected " + expected + ", but the call succeeded");
    }
}
