import java.io.BufferedReader;
import java.io.InputStreamReader;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQAnyDestination;
import org.apache.qpid.client.AMQConnection;
import org.apache.qpid.client.AMQConnectionURL;
import org.apache.qpid.jms.ConnectionListener;
import org.apache.qpid.jms.ConnectionURL;

/** Sends each line of its input to the queue `q` and receives it again. Its URL names only one node. */
public class Echo implements ConnectionListener {
    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
        }
        // The client's threads would keep the process alive.
        System.exit(1);
    }

    private static void run() throws Exception {
        ConnectionURL url = new AMQConnectionURL("amqp://guest:guest@echo/test?brokerlist='tcp://"
            + System.getenv("BROKER") + "'&failover='failover_exchange'&sync_ack='true'");
        AMQConnection connection = new AMQConnection(url);
        connection.setConnectionListener(new Echo());
        connection.start();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = session.createProducer(new AMQAnyDestination("ADDR:q"));
        MessageConsumer consumer = session.createConsumer(new AMQAnyDestination("ADDR:q"));
        while (url.getBrokerCount() == 1) {
            Thread.sleep(10);
        }
        System.out.println("knows " + url.getBrokerCount() + " nodes");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            producer.send(session.createTextMessage(line));
            String received;
            // An earlier message comes again if its acknowledgement was lost with the node.
            do {
                received = ((TextMessage) consumer.receive()).getText();
            } while (!received.equals(line));
            System.out.println("received " + received);
        }
    }

    @Override
    public void failoverComplete() {
        System.out.println("failed over");
    }

    @Override
    public boolean preFailover(boolean redirect) {
        return true;
    }

    @Override
    public boolean preResubscribe() {
        return true;
    }

    @Override
    public void bytesSent(long count) {}

    @Override
    public void bytesReceived(long count) {}
}
