import jakarta.jms.*;
import java.util.List;

/** Topics, and every kind of subscription. */
final class JmsTopics extends JmsFixture {
    private void checkSharing(MessageConsumer first, MessageConsumer second) throws JMSException {
        send(topic, "1", "2", "3", "4");
        List<String> texts = available(first);
        texts.addAll(available(second));
        equal(List.of("1", "2", "3", "4"), texts.stream().sorted().toList());
        first.close();
        send(topic, "5");
        expect(second, "5");
        second.close();
        send(topic, "while closed");
    }

    void testEachSubscriberGetsTheLaterMessagesThatItSelects() throws Exception {
        send(topic, "early");
        MessageConsumer all = session.createConsumer(session.createTopic(name + ".*"));
        MessageConsumer red = session.createConsumer(topic, "text = 'red'");
        send(topic, "red", "blue");
        expect(all, "red", "blue");
        expect(red, "red");
    }

    void testNoLocal() throws Exception {
        MessageConsumer consumer = session.createConsumer(topic, null, true);
        send(connection.createSession(), topic, "own");
        send(connect().createSession(), topic, "other");
        expect(consumer, "other");
    }

    void testDurableSubscriptionOutlivesItsConnection() throws Exception {
        session.createDurableConsumer(topic, "s", "text = 'red'", false);
        reconnect();
        send(topic, "red", "blue");
        expect(session.createDurableConsumer(topic, "s", "text = 'red'", false), "red");
        reconnect();
        expect(session.createDurableConsumer(topic, "s", "text = 'red'", false));
    }

    void testDurableNoLocalSubscriptionDoesNotKeepOwnMessagesForLater() throws Exception {
        session.createDurableConsumer(topic, "s", null, true);
        send(topic, "own");
        send(connect().createSession(), topic, "other");
        reconnect();
        expect(session.createDurableConsumer(topic, "s", null, true), "other");
    }

    void testChangedSelectorReplacesTheSubscription() throws Exception {
        session.createDurableConsumer(topic, "s").close();
        send(topic, "red");
        MessageConsumer consumer = session.createDurableConsumer(topic, "s", "text LIKE 'r%'", false);
        send(topic, "blue", "rose");
        expect(consumer, "rose");
    }

    void testUnsubscribeDiscardsTheMessages() throws Exception {
        session.createDurableConsumer(topic, "s").close();
        send(topic, "hello");
        reconnect();
        session.unsubscribe("s");
        fails(InvalidDestinationException.class, () -> session.unsubscribe("s"));
        expect(session.createDurableConsumer(topic, "s"));
    }

    void testSharedSubscription() throws Exception {
        checkSharing(session.createSharedConsumer(topic, "s"), session.createSharedConsumer(topic, "s"));
        expect(session.createSharedConsumer(topic, "s"));
    }

    void testSharedDurableSubscription() throws Exception {
        checkSharing(session.createSharedDurableConsumer(topic, "s"), session.createSharedDurableConsumer(topic, "s"));
        expect(session.createSharedDurableConsumer(topic, "s"), "while closed");
    }

    void testSharedSubscriptionWithoutClientId() throws Exception {
        Session first = connect().createSession(), second = connect().createSession();
        checkSharing(first.createSharedConsumer(topic, name), second.createSharedConsumer(topic, name));
        expect(first.createSharedConsumer(topic, name));
    }

    void testSharedDurableSubscriptionWithoutClientId() throws Exception {
        Session first = connect().createSession(), second = connect().createSession();
        checkSharing(first.createSharedDurableConsumer(topic, name), second.createSharedDurableConsumer(topic, name));
        expect(first.createSharedDurableConsumer(topic, name), "while closed");
        first.close();
        send(topic, "discarded");
        second.unsubscribe(name);
        expect(second.createSharedDurableConsumer(topic, name));
    }

    void testActiveSubscriptionCannotBeChangedOrUnsubscribed() throws Exception {
        MessageConsumer consumer = connect().createSession().createSharedDurableConsumer(topic, name);
        Session other = connect().createSession();
        fails(JMSException.class, () -> other.createSharedDurableConsumer(topic, name, "text = 'red'"));
        fails(JMSException.class, () -> other.unsubscribe(name));
        send(topic, "blue");
        expect(consumer, "blue");
    }

    void testDurableAndVolatileSubscriptionsHaveSeparateNames() throws Exception {
        MessageConsumer durable = session.createSharedDurableConsumer(topic, "s"), other = session.createSharedConsumer(topic, "s");
        send(topic, "hello");
        expect(durable, "hello");
        expect(other, "hello");
    }

    void testDeliveryDelay() throws Exception {
        MessageConsumer consumer = session.createConsumer(topic);
        MessageProducer producer = session.createProducer(topic);
        producer.setDeliveryDelay(300);
        producer.send(session.createMessage());
        equal(true, receive(consumer).getJMSDeliveryTime() <= System.currentTimeMillis());
    }
}
