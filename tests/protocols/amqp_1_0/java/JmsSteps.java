import jakarta.jms.*;
import org.apache.qpid.jms.JmsConnectionFactory;

/** The JMS steps of Python tests that prepare or restart a broker of their own. */
final class JmsSteps extends JmsFixture {
    private static final String SELECTOR = "text LIKE 'r%'";

    void logInAsNamedUser() throws Exception {
        own(new JmsConnectionFactory(name, "secret", url).createConnection()).createSession();
    }

    void subscribe() throws Exception {
        session.createDurableConsumer(topic, "s", SELECTOR, false).close();
        connect().createSession().createSharedDurableConsumer(topic, "shared").close();
        session.createDurableConsumer(topic, "removed").close();
        session.unsubscribe("removed");
        send(topic, "red", "blue");
    }

    void checkSubscriptions() throws Exception {
        send(topic, "green", "rose");
        expect(session.createDurableConsumer(topic, "s", SELECTOR, false), "red", "rose");
        expect(connect().createSession().createSharedDurableConsumer(topic, "shared"), "red", "blue", "green", "rose");
        fails(InvalidDestinationException.class, () -> session.unsubscribe("removed"));
    }

    void sendDelayed() throws Exception {
        MessageProducer producer = session.createProducer(queue);
        for (long delay : new long[] {3_600_000, 2000}) {
            producer.setDeliveryDelay(delay);
            producer.send(session.createTextMessage("after " + delay));
        }
    }

    void checkDelayed() throws Exception {
        MessageConsumer consumer = session.createConsumer(queue);
        Message message = receive(consumer);
        equal(true, message.getJMSDeliveryTime() <= System.currentTimeMillis());
        equal("after 2000", message.getBody(String.class));
        expect(consumer);
    }
}
