package relay;

import java.lang.reflect.Type;
import java.net.URI;
import java.util.Map;
import java.util.concurrent.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.messaging.converter.StringMessageConverter;
import org.springframework.messaging.handler.annotation.*;
import org.springframework.messaging.simp.SimpMessagingTemplate;
import org.springframework.messaging.simp.annotation.SendToUser;
import org.springframework.messaging.simp.config.MessageBrokerRegistry;
import org.springframework.messaging.simp.stomp.*;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.stereotype.Controller;
import org.springframework.web.socket.client.standard.StandardWebSocketClient;
import org.springframework.web.socket.config.annotation.*;
import org.springframework.web.socket.messaging.WebSocketStompClient;

/** A chat whose WebSocket sessions Spring relays to the broker at STOMP_URL. It tests itself, and exits with 0 on success. */
@SpringBootApplication
@EnableWebSocketMessageBroker
@Controller
public class Relay implements WebSocketMessageBrokerConfigurer {
    final URI url = URI.create(System.getenv("STOMP_URL").split(",")[0]);

    @Override
    public void registerStompEndpoints(StompEndpointRegistry registry) {
        registry.addEndpoint("/chat");
    }

    @Override
    public void configureMessageBroker(MessageBrokerRegistry registry) {
        registry.setApplicationDestinationPrefixes("/app").enableStompBrokerRelay("/topic", "/queue")
            .setRelayHost(url.getHost()).setRelayPort(url.getPort())
            .setUserDestinationBroadcast("/topic/unresolved-user").setUserRegistryBroadcast("/topic/user-registry");
    }

    @MessageMapping("/say") @SendTo("/topic/room.1")
    String say(String text) {
        return "said " + text;
    }

    @MessageMapping("/ask") @SendToUser("/queue/replies")
    String ask(String text) {
        return "replied " + text;
    }

    static BlockingQueue<String> subscribe(StompSession session, String destination) throws Exception {
        var received = new LinkedBlockingQueue<String>();
        var confirmed = new CompletableFuture<Void>();
        session.setAutoReceipt(true);
        session.subscribe(destination, new StompFrameHandler() {
            public Type getPayloadType(StompHeaders headers) {
                return String.class;
            }

            public void handleFrame(StompHeaders headers, Object body) {
                received.add(body + (headers.containsKey("mood") ? " " + headers.getFirst("mood") : ""));
            }
        }).addReceiptTask(() -> confirmed.complete(null));
        session.setAutoReceipt(false);
        confirmed.get(60, TimeUnit.SECONDS);
        return received;
    }

    static void expect(BlockingQueue<String> received, String expected) throws Exception {
        String actual = received.poll(60, TimeUnit.SECONDS);
        if (!expected.equals(actual))
            throw new AssertionError("expected " + expected + ", but received " + actual);
    }

    public static void main(String[] arguments) {
        try {
            var context = SpringApplication.run(Relay.class, "--server.port=0", "--server.address=127.0.0.1", "--logging.level.root=WARN",
                "--spring.main.banner-mode=off");
            for (int i = 0; i < 600 && !context.getBean(StompBrokerRelayMessageHandler.class).isBrokerAvailable(); i++)
                Thread.sleep(100);
            var client = new WebSocketStompClient(new StandardWebSocketClient());
            client.setMessageConverter(new StringMessageConverter());
            client.setTaskScheduler(new SimpleAsyncTaskScheduler());
            String chat = "ws://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port") + "/chat";
            var ann = client.connectAsync(chat, new StompSessionHandlerAdapter() {}).get(60, TimeUnit.SECONDS);
            var bob = client.connectAsync(chat, new StompSessionHandlerAdapter() {}).get(60, TimeUnit.SECONDS);
            BlockingQueue<String> annRoom = subscribe(ann, "/topic/room.1"), bobRooms = subscribe(bob, "/topic/room.*"),
                annReplies = subscribe(ann, "/user/queue/replies"), bobReplies = subscribe(bob, "/user/queue/replies");
            ann.send("/app/say", "hello");
            expect(annRoom, "said hello");
            expect(bobRooms, "said hello");
            ann.send("/app/ask", "ann");
            bob.send("/app/ask", "bob");
            expect(annReplies, "replied ann");
            expect(bobReplies, "replied bob");
            context.getBean(SimpMessagingTemplate.class).convertAndSend("/topic/room.2", "news", Map.<String, Object>of("mood", "a:b"));
            expect(bobRooms, "news a:b");
            bob.send("/topic/room.1", "direct");
            expect(annRoom, "direct");
            ann.disconnect();
            bob.disconnect();
            context.close();
            System.exit(0);
        } catch (Throwable e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
