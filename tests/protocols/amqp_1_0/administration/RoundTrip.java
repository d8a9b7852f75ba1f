import org.apache.qpid.jms.JmsConnectionFactory;

/** Sends and receives a large message over each URL in the arguments. */
public class RoundTrip {
    public static void main(String[] urls) {
        String body = "two apples ".repeat(50_000);
        for (String url : urls) {
            try (var context = new JmsConnectionFactory(url).createContext()) {
                var queue = context.createTemporaryQueue();
                context.createProducer().send(queue, body);
                if (!body.equals(context.createConsumer(queue).receiveBody(String.class))) {
                    throw new AssertionError("the body has changed over " + url);
                }
            }
        }
    }
}
