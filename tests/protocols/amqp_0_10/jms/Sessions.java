import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import javax.jms.Connection;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.Session;
import org.apache.qpid.client.AMQSession;

/** Transactions, and all ways to acknowledge. */
final class Sessions {
    private static final String ONE_AT_A_TIME = "&maxprefetch='1'";

    private Sessions() {}

    static void addTo(Cases cases) {
        cases.add("transaction of sends", Sessions::transactionOfSends);
        cases.add("transaction of receives", Sessions::transactionOfReceives);
        cases.add("transaction over queues", Sessions::transactionOverQueues);
        cases.add("transaction that is not committed", Sessions::transactionNotCommitted);
        cases.add("acknowledge by the client", Sessions::acknowledgeByClient);
        cases.add("recover", Sessions::recover);
        cases.add("acknowledge lazily", client -> listen(client, Session.DUPS_OK_ACKNOWLEDGE));
        cases.add("acknowledge at once", client -> listen(client, Session.AUTO_ACKNOWLEDGE));
        cases.add("acknowledge never", client -> listen(client, AMQSession.NO_ACKNOWLEDGE));
        cases.addWith(ONE_AT_A_TIME, "one message at a time", Sessions::oneAtATime);
        cases.addWith("&sync_publish='all'", "each send waits", client -> {
            Queue queue = client.queue();
            client.send(queue, "a", "b", "c");
            Client.comes(client.session.createConsumer(queue), "a", "b", "c");
        });
        cases.add("what a closed consumer held", Sessions::closedConsumer);
    }

    private static void transactionOfSends(Client client) throws Exception {
        Session session = client.transacted();
        Queue queue = client.queue();
        MessageConsumer consumer = client.session.createConsumer(queue);
        Client.send(session, queue, "a", "b");
        Client.isEmpty(consumer);
        session.rollback();
        Client.send(session, queue, "c", "d");
        session.commit();
        Client.comes(consumer, "c", "d");
        Client.isEmpty(consumer);
    }

    private static void transactionOfReceives(Client client) throws Exception {
        Session session = client.transacted();
        Queue queue = client.queue();
        client.send(queue, "a", "b");
        MessageConsumer consumer = session.createConsumer(queue);
        Client.comes(consumer, "a", "b");
        session.rollback();
        for (String text : new String[] {"a", "b"}) {
            Message message = Client.comes(consumer);
            Cases.equal(text, Client.text(message));
            Cases.equal(true, message.getJMSRedelivered());
        }
        session.commit();
        consumer.close();
        Client.isEmpty(client.session.createConsumer(queue));
    }

    private static void transactionOverQueues(Client client) throws Exception {
        Session session = client.transacted();
        Queue from = client.queue();
        Queue to = client.queue();
        client.send(from, "a", "b");
        MessageConsumer arrived = client.session.createConsumer(to);
        MessageConsumer consumer = session.createConsumer(from);
        Client.send(session, to, Client.text(Client.comes(consumer)));
        session.rollback();
        Client.isEmpty(arrived);
        for (String text : new String[] {"a", "b"}) {
            Client.comes(consumer, text);
            Client.send(session, to, text);
            session.commit();
        }
        Client.comes(arrived, "a", "b");
        Client.isEmpty(consumer);
    }

    private static void transactionNotCommitted(Client client) throws Exception {
        Connection another = client.connect();
        Session session = another.createSession(true, Session.SESSION_TRANSACTED);
        Queue queue = client.queue();
        client.send(queue, "a");
        Client.comes(session.createConsumer(queue), "a");
        Client.send(session, queue, "b");
        another.close();
        MessageConsumer consumer = client.session.createConsumer(queue);
        Message message = Client.comes(consumer);
        Cases.equal("a", Client.text(message));
        Cases.equal(true, message.getJMSRedelivered());
        Client.isEmpty(consumer);
    }

    private static void acknowledgeByClient(Client client) throws Exception {
        Queue queue = client.queue();
        client.send(queue, "a", "b", "c", "d");
        Session session = client.session(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        Client.comes(consumer, "a");
        Message second = Client.comes(consumer);
        Client.comes(consumer, "c");
        // Whatever the session has received so far.
        second.acknowledge();
        Client.comes(consumer, "d");
        session.close();
        MessageConsumer next = client.session.createConsumer(queue);
        Message last = Client.comes(next);
        Cases.equal("d", Client.text(last));
        Cases.equal(true, last.getJMSRedelivered());
        Client.isEmpty(next);
    }

    private static void recover(Client client) throws Exception {
        Queue queue = client.queue();
        client.send(queue, "a", "b", "c");
        Session session = client.session(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        Client.comes(consumer, "a", "b");
        session.recover();
        Message first = Client.comes(consumer);
        Cases.equal("a", Client.text(first));
        Cases.equal(true, first.getJMSRedelivered());
        Client.comes(consumer, "b");
        Message last = Client.comes(consumer);
        Cases.equal("c", Client.text(last));
        last.acknowledge();
        session.close();
        Client.isEmpty(client.session.createConsumer(queue));
    }

    private static void listen(Client client, int mode) throws Exception {
        final int count = 1000;
        Queue queue = client.queue();
        List<String> sent = new ArrayList<>();
        for (int number = 0; number < count; number++) {
            sent.add("text " + number);
        }
        ConcurrentLinkedQueue<String> heard = new ConcurrentLinkedQueue<>();
        CountDownLatch left = new CountDownLatch(count);
        Session session = client.session(mode);
        session.createConsumer(queue).setMessageListener(message -> {
            try {
                heard.add(Client.text(message));
            } catch (Exception error) {
                heard.add(error.toString());
            }
            left.countDown();
        });
        client.send(queue, sent.toArray(new String[0]));
        Cases.check(left.await(Client.COMES, TimeUnit.MILLISECONDS), "all are heard; " + left.getCount() + " are not");
        Cases.equal(sent, new ArrayList<>(heard));
        session.close();
        Client.isEmpty(client.session.createConsumer(queue));
    }

    private static void oneAtATime(Client client) throws Exception {
        Queue queue = client.queue();
        client.send(queue, "a", "b", "c", "d");
        Session first = client.session(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer slow = first.createConsumer(queue);
        Client.comes(slow, "a");
        // What the first has not asked for yet goes to whoever takes it.
        MessageConsumer quick = client.session.createConsumer(queue);
        Client.comes(quick, "b", "c", "d");
        Client.isEmpty(quick);
        first.close();
        Message back = Client.comes(quick);
        Cases.equal("a", Client.text(back));
        Cases.equal(true, back.getJMSRedelivered());
        Client.isEmpty(quick);
    }

    private static void closedConsumer(Client client) throws Exception {
        Queue queue = client.queue();
        MessageConsumer consumer = client.session.createConsumer(queue);
        client.send(queue, "a", "b", "c");
        Client.comes(consumer, "a");
        consumer.close();
        MessageConsumer next = client.session.createConsumer(queue);
        // The client gives its messages back one by one, from two threads.
        Set<String> back = new TreeSet<>();
        back.add(Client.text(Client.comes(next)));
        back.add(Client.text(Client.comes(next)));
        Cases.equal(Set.of("b", "c"), back);
        Client.isEmpty(next);
    }
}
