package shop;

import jakarta.enterprise.context.ApplicationScoped;
import org.eclipse.microprofile.reactive.messaging.Incoming;
import org.eclipse.microprofile.reactive.messaging.Outgoing;

/** Turns orders into invoices. The channels are not configured, so Quarkus uses their names as AMQP addresses. */
@ApplicationScoped
public class Billing {
    @Incoming("orders")
    @Outgoing("invoices")
    public String bill(String order) {
        return "invoice for " + order;
    }
}
