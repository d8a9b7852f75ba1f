import com.rabbitmq.client.AlreadyClosedException;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.MessageProperties;
import java.io.IOException;
import java.util.concurrent.locks.LockSupport;

/** The RabbitMQ Java client, whose automatic recovery is on by default. */
public class RabbitMqClient {
    private static final String QUEUE = "java";

    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri("amqp://guest:guest@" + System.getenv("BROKER"));
        Connection connection = factory.newConnection();
        Channel consuming = connection.createChannel();
        consuming.queueDeclare(QUEUE, true, false, false, null);
        consuming.basicConsume(QUEUE, false, (tag, delivery) -> receive(consuming, delivery), tag -> {});
        Channel publishing = connection.createChannel();
        publishing.confirmSelect();
        while (true) {
            String body = Long.toString(System.currentTimeMillis());
            try {
                publishing.basicPublish("", QUEUE, MessageProperties.PERSISTENT_TEXT_PLAIN, body.getBytes());
                if (publishing.waitForConfirms()) {
                    System.out.println("confirmed " + body);
                }
            } catch (IOException | RuntimeException error) {
                System.out.println("not confirmed: " + error);
            }
            Thread.sleep(50);
        }
    }

    private static void receive(Channel channel, Delivery delivery) {
        long body = Long.parseLong(new String(delivery.getBody()));
        LockSupport.parkUntil(body + 1000);
        System.out.println("received " + body);
        try {
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
        } catch (IOException | AlreadyClosedException error) {
            // The library would close the channel for good if the exception reached it.
            System.out.println("not acknowledged: " + error);
        }
    }
}
