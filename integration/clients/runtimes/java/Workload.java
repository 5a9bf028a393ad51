/** The part of a client that does not depend on its library: it paces the producer and the consumer, and reports events. */
final class Workload {
    static final String USER = System.getenv("TEST_USER");
    static final String PASSWORD = System.getenv("TEST_PASSWORD");

    /** The number of messages that the consumer stays behind the producer. It exceeds PREFETCH. */
    private static final int BACKLOG = 25;
    static final int PREFETCH = 10;
    private static final int PAUSE_MILLIS = 40;

    interface Task {
        void run() throws Exception;
    }

    interface Publisher {
        /** Publishes a message, and returns whether the broker has acknowledged it. */
        boolean publish(int number) throws Exception;
    }

    final String name;
    final boolean secure;
    final String addresses;

    // Guarded by this.
    private int published;
    private boolean stopped;
    private boolean closed;

    Workload(String name, boolean secure, String addresses) {
        this.name = name;
        this.secure = secure;
        this.addresses = addresses;
    }

    /** Runs a task in a new thread. If the task fails, the process exits. */
    Thread start(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (Throwable failure) {
                System.err.println(name + " failed:");
                failure.printStackTrace();
                System.exit(1);
            }
        }, name);
        thread.start();
        return thread;
    }

    /** Publishes until stopProducer is called. */
    void produce(Publisher publisher) throws Exception {
        for (int number = 0; advance(number); number++) {
            if (publisher.publish(number)) {
                System.out.println(name + " confirmed " + number);
            }
            Thread.sleep(PAUSE_MILLIS);
        }
        System.out.println(name + " stopped");
    }

    private synchronized boolean advance(int number) {
        published = number;
        notifyAll();
        return !stopped;
    }

    /** Processes a message once the producer is far enough ahead of it. */
    synchronized void process(String message) {
        int number = Integer.parseInt(message);
        try {
            while (!stopped && published < number + BACKLOG) {
                wait();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("message " + number + " was not processed", interrupted);
        }
        System.out.println(name + " processed " + number);
    }

    /** Logs an error that an application has to expect when a broker is killed. */
    void tolerate(Exception error) {
        System.err.println(name + " continues after " + error);
    }

    synchronized void stopProducer() {
        stopped = true;
        notifyAll();
    }

    synchronized void close() {
        closed = true;
        stopProducer();
    }

    synchronized boolean isClosed() {
        return closed;
    }

    synchronized void awaitClose() throws InterruptedException {
        while (!closed) {
            wait();
        }
    }
}
