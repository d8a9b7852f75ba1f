import javax.jms.Connection;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQConnectionFactory;

/** Apache Qpid's client logs in over AMQP 0-10 by each mechanism that is named, and prints the message that it has sent to itself. */
final class JmsOverTls {
    public static void main(String[] mechanisms) throws Exception {
        for (String mechanism : mechanisms) {
            String broker = "tcp://localhost:" + System.getenv("PORT") + "?ssl='true'&sasl_mechs='" + mechanism + "'";
            String login = System.getenv("NAME") + ":" + System.getenv("PASSWORD");
            String url = "amqp://" + login + "@clientid/test?brokerlist='" + broker + "'&failover='nofailover'";
            Connection connection = new AMQConnectionFactory(url).createConnection();
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            Queue queue = session.createTemporaryQueue();
            MessageConsumer consumer = session.createConsumer(queue);
            session.createProducer(queue).send(session.createTextMessage("two apples"));
            System.out.println(((TextMessage) consumer.receive(30_000)).getText());
            connection.close();
        }
        System.exit(0);
    }
}
