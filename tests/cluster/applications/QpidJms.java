import javax.jms.Connection;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQAnyDestination;
import org.apache.qpid.client.AMQConnectionFactory;

/** Qpid JMS, which fails over to the same address. With `sync_publish`, a send returns when the broker has the message. */
public class QpidJms {
    public static void main(String[] arguments) throws Exception {
        String broker = "tcp://" + System.getenv("BROKER") + "?retries='100'&connectdelay='500'";
        String url = "amqp://guest:guest@jms/test?brokerlist='" + broker + "'&sync_publish='all'";
        Connection connection = new AMQConnectionFactory(url).createConnection();
        Destination queue = new AMQAnyDestination("ADDR:jms; {create: always, node: {durable: true}}");
        Session consuming = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        consuming.createConsumer(queue).setMessageListener(QpidJms::receive);
        Session publishing = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = publishing.createProducer(queue);
        connection.start();
        while (true) {
            String body = Long.toString(System.currentTimeMillis());
            try {
                producer.send(publishing.createTextMessage(body));
                System.out.println("confirmed " + body);
            } catch (JMSException error) {
                System.out.println("not confirmed: " + error);
            }
            Thread.sleep(50);
        }
    }

    private static void receive(Message message) {
        try {
            long body = Long.parseLong(((TextMessage) message).getText());
            Thread.sleep(Math.max(0, body + 1000 - System.currentTimeMillis()));
            System.out.println("received " + body);
        } catch (JMSException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
