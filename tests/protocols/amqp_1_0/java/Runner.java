import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Scanner;

/** Runs the test methods that are named on the standard input. programs.py describes the protocol. */
final class Runner {
    public static void main(String[] arguments) {
        PrintStream results = System.out;
        // With PN_TRACE_FRM=1, the clients print their frames.
        System.setOut(System.err);
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            results.println(run(input.nextInt(), input.next(), input.next().split("\\.")));
        }
        System.exit(0);
    }

    private static String run(int port, String name, String[] path) {
        try (Fixture test = (Fixture) Class.forName(path[0]).getDeclaredConstructor().newInstance()) {
            test.url = "amqp://127.0.0.1:" + port;
            test.name = name;
            test.setUp();
            test.getClass().getDeclaredMethod(path[1]).invoke(test);
            return "passed";
        } catch (Exception error) {
            (error instanceof InvocationTargetException ? error.getCause() : error).printStackTrace();
            return "failed";
        }
    }
}
