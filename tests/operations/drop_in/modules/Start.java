import org.testcontainers.rabbitmq.RabbitMQContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with Testcontainers, prints the broker's URL, and stops it when the input ends. */
public class Start {
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("rabbitmq");
        try (var container = new RabbitMQContainer(image)) {
            container.start();
            var login = container.getAdminUsername() + ":" + container.getAdminPassword();
            System.out.println(container.getAmqpUrl().replace("//", "//" + login + "@"));
            System.in.readAllBytes();
        }
    }
}
