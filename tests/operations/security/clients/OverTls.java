import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DefaultSaslConfig;
import javax.net.ssl.SSLContext;

/** RabbitMQ's client logs in by the certificate in Java's key store, and prints the message that it has sent to itself. */
final class OverTls {
    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setHost("127.0.0.1");
        factory.setPort(Integer.parseInt(System.getenv("PORT")));
        factory.useSslProtocol(SSLContext.getDefault());
        factory.enableHostnameVerification();
        factory.setSaslConfig(DefaultSaslConfig.EXTERNAL);
        try (Connection connection = factory.newConnection()) {
            Channel channel = connection.createChannel();
            channel.confirmSelect();
            String queue = channel.queueDeclare().getQueue();
            channel.basicPublish("", queue, null, "two apples".getBytes());
            channel.waitForConfirmsOrDie(30_000);
            System.out.println(new String(channel.basicGet(queue, true).getBody()));
        }
    }
}
