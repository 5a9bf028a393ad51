package zeromq;

import java.util.List;
import java.util.stream.Stream;
import org.zeromq.SocketType;
import org.zeromq.ZContext;
import org.zeromq.ZMQ;
import org.zeromq.ZMQ.Socket;
import org.zeromq.ZMsg;

/** The four patterns with JeroMQ. The protocol is documented in ../doc.go. */
record Patterns(ZContext context, String front, String back) {
    private static final List<List<String>> MESSAGES = List.of(
            List.of("news"),
            List.of("news.empty", ""),
            List.of("news.parts", "", "one", "two"),
            List.of("news.large", "x".repeat(100_000)));

    public static void main(String[] args) {
        try (ZContext context = new ZContext()) {
            Patterns patterns = new Patterns(context, args[1], args[2]);
            switch (args[0]) {
                case "request_reply" -> patterns.requestReply();
                case "publish_subscribe" -> patterns.publishSubscribe();
                case "push_pull" -> patterns.pushPull();
                case "router_dealer" -> patterns.routerDealer();
                default -> throw new IllegalArgumentException(args[0]);
            }
        }
        System.out.println("ok");
    }

    private void requestReply() {
        Socket client = connect(SocketType.REQ, front);
        Socket worker = connect(SocketType.REP, back);
        for (List<String> message : MESSAGES) {
            send(client, message);
            send(worker, prepend(receive(worker), "re"));
            expect(receive(client), prepend(message, "re"));
        }
    }

    private void publishSubscribe() {
        Socket publisher = connect(SocketType.PUB, front);
        Socket subscriber = connect(SocketType.SUB, back);
        subscriber.subscribe("news");
        // The subscription is in effect once a message has arrived.
        List<String> probe = List.of("news.probe");
        subscriber.setReceiveTimeOut(50);
        while (subscriber.recv() == null) {
            send(publisher, probe);
        }
        subscriber.setReceiveTimeOut(-1);
        for (List<String> message : MESSAGES) {
            send(publisher, List.of("sports", "news"));
            send(publisher, message);
            List<String> received;
            do {
                received = receive(subscriber);
            } while (received.equals(probe));
            expect(received, message);
        }
    }

    private void pushPull() {
        Socket sender = connect(SocketType.PUSH, front);
        MESSAGES.forEach(message -> send(sender, message));
        Socket worker = connect(SocketType.PULL, back);
        MESSAGES.forEach(message -> expect(receive(worker), message));
    }

    private void routerDealer() {
        Socket client = connect(SocketType.DEALER, front);
        for (int id = 0; id < MESSAGES.size(); id++) {
            send(client, prepend(MESSAGES.get(id), String.valueOf(id), ""));
        }
        Socket worker = connect(SocketType.REP, back);
        for (int id = 0; id < MESSAGES.size(); id++) {
            send(worker, prepend(receive(worker), "re"));
            expect(receive(client), prepend(MESSAGES.get(id), String.valueOf(id), "", "re"));
        }
    }

    private Socket connect(SocketType type, String address) {
        Socket socket = context.createSocket(type);
        // JeroMQ sometimes stalls before its greeting, with any peer. It reconnects after this many milliseconds.
        socket.setHandshakeIvl(2_000);
        String user = System.getenv("TEST_USER");
        if (user != null) {
            socket.setPlainUsername(user);
            socket.setPlainPassword(System.getenv("TEST_PASSWORD"));
        }
        if (System.getenv("CURVE_SERVERKEY") != null) {
            socket.setCurveServerKey(System.getenv("CURVE_SERVERKEY").getBytes(ZMQ.CHARSET));
            socket.setCurvePublicKey(System.getenv("CURVE_PUBLICKEY").getBytes(ZMQ.CHARSET));
            socket.setCurveSecretKey(System.getenv("CURVE_SECRETKEY").getBytes(ZMQ.CHARSET));
        }
        socket.connect(address);
        return socket;
    }

    private static void send(Socket socket, List<String> frames) {
        ZMsg.newStringMsg(frames.toArray(String[]::new)).send(socket);
    }

    private static List<String> receive(Socket socket) {
        return ZMsg.recvMsg(socket).stream().map(frame -> frame.getString(ZMQ.CHARSET)).toList();
    }

    private static List<String> prepend(List<String> frames, String... first) {
        return Stream.concat(Stream.of(first), frames.stream()).toList();
    }

    private static void expect(List<String> got, List<String> want) {
        if (!got.equals(want)) {
            throw new AssertionError("got %.200s, want %.200s".formatted(got, want));
        }
    }
}
