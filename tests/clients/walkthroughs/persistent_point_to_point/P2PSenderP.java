import java.util.Properties;
import javax.jms.DeliveryMode;
import javax.jms.Queue;
import javax.jms.QueueConnection;
import javax.jms.QueueConnectionFactory;
import javax.jms.QueueSender;
import javax.jms.QueueSession;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.naming.Context;
import javax.naming.InitialContext;

/**
 * Sends the stock lines as persistent messages through the durable exchange message_topics to the durable queue topics_d,
 * and END behind them, by JMS over AMQP 0-10. The broker is at BROKER, or on this machine.
 */
public class P2PSenderP {
    static final String[] STOCKS = {"GOOG 616.47", "RHT 42.46", "VMW 78.25", "CSCO 23.29", "IBM 141.43"};

    public static void main(String[] arguments) throws Exception {
        String broker = System.getenv().getOrDefault("BROKER", "127.0.0.1:5672");
        Properties names = new Properties();
        names.setProperty(
                Context.INITIAL_CONTEXT_FACTORY, "org.apache.qpid.jndi.PropertiesFileInitialContextFactory");
        names.setProperty(
                "connectionfactory.host", "amqp://guest:guest@clientid/test?brokerlist='tcp://" + broker + "'");
        names.setProperty("destination.queue", "ADDR:message_topics/topics_d");
        Context context = new InitialContext(names);
        QueueConnectionFactory factory = (QueueConnectionFactory) context.lookup("host");
        Queue queue = (Queue) context.lookup("queue");

        QueueConnection connection = factory.createQueueConnection();
        try {
            QueueSession session = connection.createQueueSession(false, Session.AUTO_ACKNOWLEDGE);
            QueueSender sender = session.createSender(queue);
            sender.setDeliveryMode(DeliveryMode.PERSISTENT);
            TextMessage message = session.createTextMessage();
            for (int i = 0; i < STOCKS.length; i++) {
                message.setText((i + 1) + " " + STOCKS[i]);
                System.out.println("Sending message: " + message.getText());
                sender.send(message);
            }
            message.setText("END");
            sender.send(message);
        } finally {
            connection.close();
        }
    }
}
