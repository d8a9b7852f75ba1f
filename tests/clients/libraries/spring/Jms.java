import com.rabbitmq.jms.admin.RMQConnectionFactory;
import jakarta.jms.*;
import java.util.*;

/** RabbitMQ's JMS client: a rollback, and selectors on a topic. It prints what it receives. */
public class Jms {
    private static final long TIMEOUT = 30_000;

    public static void main(String[] arguments) throws Exception {
        RMQConnectionFactory factory = new RMQConnectionFactory();
        factory.setHost("127.0.0.1");
        factory.setPort(Integer.parseInt(arguments[0]));
        try (Connection connection = factory.createConnection()) {
            connection.start();
            if (arguments.length == 1) {
                rollBack(connection.createSession(true, Session.SESSION_TRANSACTED));
            } else {
                select(connection.createSession(false, Session.AUTO_ACKNOWLEDGE), Arrays.copyOfRange(arguments, 1, arguments.length));
            }
        }
    }

    private static void rollBack(Session session) throws JMSException {
        jakarta.jms.Queue queue = session.createQueue("jobs");
        session.createProducer(queue).send(session.createTextMessage("job"));
        session.commit();
        MessageConsumer consumer = session.createConsumer(queue);
        for (int attempt = 0; attempt < 3; attempt++) {
            TextMessage message = (TextMessage) consumer.receive(TIMEOUT);
            System.out.println(message.getText() + " " + message.getJMSRedelivered());
            session.rollback();
        }
    }

    /** Prints one line for each selector, with the numbers of the messages that it selects. */
    private static void select(Session session, String[] selectors) throws JMSException {
        Topic topic = session.createTopic("prices");
        List<MessageConsumer> consumers = new ArrayList<>();
        for (String selector : selectors) {
            consumers.add(session.createConsumer(topic, "(" + selector + ") OR n = 9"));
        }
        MessageProducer producer = session.createProducer(topic);
        String[] colours = {"red", "it's", "r_d"};
        for (int n : new int[] {0, 1, 2, 3, 9}) {
            Message message = session.createMessage();
            message.setIntProperty("n", n);
            message.setBooleanProperty("even", n % 2 == 0);
            if (n < 3) {
                message.setStringProperty("colour", colours[n]);
            }
            producer.send(message, DeliveryMode.NON_PERSISTENT, n, 0);
        }
        for (MessageConsumer consumer : consumers) {
            StringBuilder line = new StringBuilder();
            for (int n; (n = consumer.receive(TIMEOUT).getIntProperty("n")) != 9; ) {
                line.append(n);
            }
            System.out.println(line);
        }
    }
}
