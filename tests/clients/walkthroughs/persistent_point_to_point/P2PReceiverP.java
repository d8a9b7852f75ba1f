import java.util.Properties;
import javax.jms.Message;
import javax.jms.Queue;
import javax.jms.QueueConnection;
import javax.jms.QueueConnectionFactory;
import javax.jms.QueueReceiver;
import javax.jms.QueueSession;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.naming.Context;
import javax.naming.InitialContext;

/**
 * Prints what comes to the durable queue topics_d until END, by JMS over AMQP 0-10. The broker is at BROKER, or on this machine.
 */
public class P2PReceiverP {
    public static void main(String[] arguments) throws Exception {
        String broker = System.getenv().getOrDefault("BROKER", "127.0.0.1:5672");
        Properties names = new Properties();
        names.setProperty(
                Context.INITIAL_CONTEXT_FACTORY, "org.apache.qpid.jndi.PropertiesFileInitialContextFactory");
        names.setProperty(
                "connectionfactory.host", "amqp://guest:guest@clientid/test?brokerlist='tcp://" + broker + "'");
        names.setProperty("destination.queue", "ADDR:topics_d");
        Context context = new InitialContext(names);
        QueueConnectionFactory factory = (QueueConnectionFactory) context.lookup("host");
        Queue queue = (Queue) context.lookup("queue");

        QueueConnection connection = factory.createQueueConnection();
        try {
            QueueSession session = connection.createQueueSession(false, Session.AUTO_ACKNOWLEDGE);
            QueueReceiver receiver = session.createReceiver(queue);
            connection.start();
            while (true) {
                Message message = receiver.receive();
                String text = ((TextMessage) message).getText();
                if (text.equals("END")) {
                    break;
                }
                System.out.println("Reading message: " + text);
            }
        } finally {
            connection.close();
        }
    }
}
