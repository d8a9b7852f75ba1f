import java.util.List;
import javax.jms.Connection;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.QueueBrowser;
import javax.jms.Session;
import javax.jms.TemporaryQueue;
import javax.jms.TemporaryTopic;
import javax.jms.TextMessage;
import javax.jms.Topic;
import javax.jms.TopicSubscriber;

/** Queues, topics, and what stands between them and their users. */
final class Destinations {
    private static final String RED = "colour = 'red' AND weight > 10";

    private Destinations() {}

    static void addTo(Cases cases) {
        cases.add("queue", client -> {
            Queue queue = client.queue();
            client.send(queue, "a", "b", "c");
            MessageConsumer consumer = client.session.createConsumer(queue);
            Client.comes(consumer, "a", "b", "c");
            Client.isEmpty(consumer);
        });
        cases.add("queue by a binding URL", client -> {
            Queue queue = client.session.createQueue("BURL:direct://amq.direct//" + Client.name());
            MessageConsumer consumer = client.session.createConsumer(queue);
            client.send(queue, "a");
            Client.comes(consumer, "a");
        });
        cases.add("queue that there is not", client -> refused(() -> {
            Queue queue = client.session.createQueue(Client.name());
            client.session.createConsumer(queue);
        }));
        cases.add("queue that is deleted with its sender", Destinations::deletedQueue);
        cases.add("full queue", Destinations::fullQueue);
        cases.add("topic", Destinations::topic);
        cases.add("topic with patterns", Destinations::patterns);
        cases.add("fanout and headers exchanges", Destinations::exchanges);
        cases.add("request and reply", Destinations::requestAndReply);
        cases.add("temporary topic", Destinations::temporaryTopic);
        cases.add("temporary queue goes with its connection", Destinations::temporaryQueue);
        cases.add("browser", Destinations::browser);
        cases.add("durable subscription", Destinations::durableSubscription);
        cases.add("durable queue declared as transient", Destinations::declaredAsTransient);
        cases.add("no messages of one's own", Destinations::noLocal);
        cases.add("selector", client -> selector(client, client.queue()));
        cases.add("selector of a topic", client -> selector(client, newTopic(client)));
        cases.add("selector of a topic leaves no other messages behind", Destinations::selectorOfSubscription);
        cases.add("selector of a temporary queue", client -> selector(client, client.session.createTemporaryQueue()));
        cases.add("selector of an exclusive queue", Destinations::selectorOfExclusiveQueue);
        cases.add("selector of a topic by type", Destinations::selectorByType);
        cases.add("selector of a browser", Destinations::selectorOfBrowser);
        cases.add("selector that cannot be read", client -> refused(() ->
                client.session.createConsumer(client.queue(), "colour = = 'red'")));
    }

    /** What a case expects to be refused. */
    private interface Attempt {
        void run() throws Exception;
    }

    private static void refused(Attempt attempt) throws Exception {
        try {
            attempt.run();
        } catch (JMSException expected) {
            return;
        }
        throw new AssertionError("it is not refused");
    }

    private static Topic newTopic(Client client) throws JMSException {
        return client.session.createTopic("amq.topic/" + Client.name());
    }

    private static void deletedQueue(Client client) throws Exception {
        String name = Client.name();
        Queue queue = client.session.createQueue(name + "; {create: always, delete: sender}");
        MessageProducer producer = client.session.createProducer(queue);
        client.session.createConsumer(client.session.createQueue(name)).close();
        producer.close();
        refused(() -> client.session(Session.AUTO_ACKNOWLEDGE).createConsumer(client.session.createQueue(name)));
    }

    private static void fullQueue(Client client) throws Exception {
        Queue queue = client.queue("'qpid.max_count': 2");
        Session session = client.transacted();
        Client.send(session, queue, "a", "b");
        session.commit();
        refused(() -> {
            Client.send(session, queue, "c");
            session.commit();
        });
        MessageConsumer consumer = client.session.createConsumer(queue);
        Client.comes(consumer, "a", "b");
        Client.isEmpty(consumer);
    }

    private static void topic(Client client) throws Exception {
        for (String form : new String[] {"amq.topic/%s", "BURL:topic://amq.topic/%s/"}) {
            String address = String.format(form, Client.name());
            Topic topic = client.session.createTopic(address);
            MessageConsumer first = client.session.createConsumer(topic);
            Session other = client.connect().createSession(false, Session.AUTO_ACKNOWLEDGE);
            MessageConsumer second = other.createConsumer(other.createTopic(address));
            client.send(topic, "a", "b");
            Client.comes(first, "a", "b");
            Client.comes(second, "a", "b");
            second.close();
            client.send(topic, "c");
            Client.comes(first, "c");
            Client.isEmpty(first);
        }
    }

    private static void patterns(Client client) throws Exception {
        String name = Client.name();
        MessageConsumer one = client.session.createConsumer(client.session.createTopic("amq.topic/" + name + ".*"));
        MessageConsumer all = client.session.createConsumer(client.session.createTopic("amq.topic/" + name + ".#"));
        client.send(client.session.createTopic("amq.topic/" + name + ".eu"), "eu");
        client.send(client.session.createTopic("amq.topic/" + name + ".eu.sap"), "sap");
        Client.comes(one, "eu");
        Client.isEmpty(one);
        Client.comes(all, "eu", "sap");
    }

    private static void exchanges(Client client) throws Exception {
        Destination fanout = client.session.createTopic("amq.fanout/any");
        MessageConsumer consumer = client.session.createConsumer(fanout);
        client.send(fanout, "a");
        Client.comes(consumer, "a");
        consumer.close();
        String bound = Client.name() + "; {create: always, node: {x-bindings: [{exchange: 'amq.match', key: red, "
                + "arguments: {x-match: all, colour: red}}]}}";
        MessageConsumer red = client.session.createConsumer(client.session.createQueue(bound));
        MessageProducer producer = client.session.createProducer(client.session.createTopic("amq.match/any"));
        for (String colour : new String[] {"blue", "red"}) {
            TextMessage message = client.session.createTextMessage(colour);
            message.setStringProperty("colour", colour);
            producer.send(message);
        }
        Client.comes(red, "red");
        Client.isEmpty(red);
    }

    private static void requestAndReply(Client client) throws Exception {
        Queue requests = client.queue();
        Session server = client.session(Session.AUTO_ACKNOWLEDGE);
        MessageProducer replies = server.createProducer(null);
        server.createConsumer(requests).setMessageListener(request -> {
            try {
                TextMessage reply = server.createTextMessage(Client.text(request).toUpperCase());
                reply.setJMSCorrelationID(request.getJMSMessageID());
                replies.send(request.getJMSReplyTo(), reply);
            } catch (JMSException error) {
                throw new IllegalStateException(error);
            }
        });
        TemporaryQueue answers = client.session.createTemporaryQueue();
        MessageConsumer consumer = client.session.createConsumer(answers);
        MessageProducer producer = client.session.createProducer(requests);
        for (String text : new String[] {"a", "b"}) {
            TextMessage request = client.session.createTextMessage(text);
            request.setJMSReplyTo(answers);
            producer.send(request);
            Message reply = Client.comes(consumer);
            Cases.equal(text.toUpperCase(), Client.text(reply));
            Cases.equal(request.getJMSMessageID(), reply.getJMSCorrelationID());
        }
    }

    private static void temporaryTopic(Client client) throws Exception {
        TemporaryTopic topic = client.session.createTemporaryTopic();
        MessageConsumer first = client.session.createConsumer(topic);
        MessageConsumer second = client.session.createConsumer(topic);
        client.send(topic, "a");
        Client.comes(first, "a");
        Client.comes(second, "a");
    }

    private static void temporaryQueue(Client client) throws Exception {
        Connection owner = client.connect();
        Session session = owner.createSession(false, Session.AUTO_ACKNOWLEDGE);
        TemporaryQueue queue = session.createTemporaryQueue();
        session.createConsumer(queue);
        String name = queue.getQueueName();
        owner.close();
        refused(() -> client.session.createConsumer(client.session.createQueue("ADDR:'" + name + "'")));
    }

    private static void browser(Client client) throws Exception {
        Queue queue = client.queue();
        client.send(queue, "a", "b", "c");
        QueueBrowser browser = client.session.createBrowser(queue);
        Cases.equal(List.of("a", "b", "c"), Client.browse(browser));
        Cases.equal(List.of("a", "b", "c"), Client.browse(browser));
        browser.close();
        Client.comes(client.session.createConsumer(queue), "a", "b", "c");
    }

    private static void durableSubscription(Client client) throws Exception {
        String address = "amq.topic/" + Client.name();
        Topic topic = client.session.createTopic(address);
        String name = Client.name();
        Connection first = client.connect();
        Session session = first.createSession(false, Session.AUTO_ACKNOWLEDGE);
        TopicSubscriber subscriber = session.createDurableSubscriber(session.createTopic(address), name);
        client.send(topic, "a");
        Client.comes(subscriber, "a");
        subscriber.close();
        client.send(topic, "b");
        subscriber = session.createDurableSubscriber(session.createTopic(address), name);
        Client.comes(subscriber, "b");
        first.close();
        client.send(topic, "c", "d");
        session = client.connect().createSession(false, Session.AUTO_ACKNOWLEDGE);
        subscriber = session.createDurableSubscriber(session.createTopic(address), name);
        Client.comes(subscriber, "c", "d");
        subscriber.close();
        session.unsubscribe(name);
        client.send(topic, "e");
        // A send does not wait. After an answer on its session, the broker has routed it.
        client.session.createConsumer(client.session.createTopic(address)).close();
        subscriber = session.createDurableSubscriber(session.createTopic(address), name);
        Client.isEmpty(subscriber);
        subscriber.close();
        session.unsubscribe(name);
    }

    private static void declaredAsTransient(Client client) throws Exception {
        String name = Client.name();
        Queue durable = client.session.createQueue(name + "; {create: always, node: {durable: true}}");
        client.send(durable, "a");
        Queue unlike = client.session.createQueue("BURL:direct://amq.direct//" + name + "?durable='false'");
        MessageConsumer consumer = client.session.createConsumer(unlike);
        Client.comes(consumer, "a");
        client.send(unlike, "b");
        Client.comes(consumer, "b");
    }

    private static void noLocal(Client client) throws Exception {
        Topic topic = newTopic(client);
        MessageConsumer consumer = client.session.createConsumer(topic, null, true);
        client.send(topic, "own");
        Session other = client.connect().createSession(false, Session.AUTO_ACKNOWLEDGE);
        Client.send(other, topic, "other's");
        Client.comes(consumer, "other's");
        Client.isEmpty(consumer);
    }

    private static void sendColours(Client client, Destination destination) throws JMSException {
        MessageProducer producer = client.session.createProducer(destination);
        for (String colour : new String[] {"blue", "red"}) {
            for (int weight : new int[] {5, 50}) {
                TextMessage message = client.session.createTextMessage(colour + " " + weight);
                message.setStringProperty("colour", colour);
                message.setIntProperty("weight", weight);
                producer.send(message);
            }
        }
    }

    private static void selector(Client client, Destination destination) throws Exception {
        MessageConsumer consumer = client.session.createConsumer(destination, RED);
        sendColours(client, destination);
        Client.comes(consumer, "red 50");
        Client.isEmpty(consumer);
        if (destination instanceof Queue) {
            consumer.close();
            Client.comes(client.session.createConsumer(destination), "blue 5", "blue 50", "red 5");
        }
    }

    private static void selectorOfSubscription(Client client) throws Exception {
        String name = Client.name();
        Topic topic = newTopic(client);
        MessageConsumer consumer = client.session.createDurableSubscriber(topic, name, RED, false);
        sendColours(client, topic);
        Client.comes(consumer, "red 50");
        consumer.close();
        Queue subscription = client.session.createQueue("ADDR:'clientid:" + name + "'");
        Cases.equal(List.of(), Client.browse(client.session.createBrowser(subscription)));
    }

    private static void selectorOfExclusiveQueue(Client client) throws Exception {
        String name = Client.name();
        Queue queue = client.session.createQueue(name + "; {create: always, link: {x-subscribe: {exclusive: true}}, node: {"
                + "x-declare: {exclusive: true}, x-bindings: [{exchange: 'amq.direct', key: '" + name + "'}]}}");
        MessageConsumer consumer = client.session.createConsumer(queue, RED);
        sendColours(client, client.session.createTopic("amq.direct/" + name));
        Client.comes(consumer, "red 50");
        consumer.close();
        Client.comes(client.session.createConsumer(queue), "blue 5", "blue 50", "red 5");
    }

    private static void selectorByType(Client client) throws Exception {
        Topic topic = newTopic(client);
        MessageConsumer consumer = client.session.createConsumer(topic, "JMSType = 'quote'");
        client.send(topic, "untyped");
        TextMessage message = client.session.createTextMessage("typed");
        message.setJMSType("quote");
        client.session.createProducer(topic).send(message);
        Client.comes(consumer, "typed");
    }

    private static void selectorOfBrowser(Client client) throws Exception {
        Queue queue = client.queue();
        sendColours(client, queue);
        Cases.equal(List.of("red 50"), Client.browse(client.session.createBrowser(queue, RED)));
    }
}
