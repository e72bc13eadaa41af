// A producer that logs in by SCRAM or OAUTHBEARER. ../kafka_logins_test.go describes it.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Program {
    static final String SECURITY = "org.apache.kafka.common.security.";

    public static void main(String[] args) throws Exception {
        try (var producer = new KafkaProducer<>(settings(System.getenv()), new StringSerializer(), new StringSerializer())) {
            var input = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = input.readLine()) != null; ) {
                producer.send(new ProducerRecord<>("logins", line)).get();
                IO.println("stored");
            }
        }
    }

    static Map<String, Object> settings(Map<String, String> env) {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", env.get("BROKERS"));
        settings.put("security.protocol", "SASL_PLAINTEXT");
        settings.put("sasl.mechanism", env.get("MECHANISM"));
        var module = "scram.ScramLoginModule required username=\"%s\" password=\"%s\";".formatted(env.get("LOGIN"), env.get("PASSWORD"));
        if (env.get("TOKEN_URL") instanceof String url) {
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", url);
            settings.put("sasl.oauthbearer.client.credentials.client.id", env.get("LOGIN"));
            settings.put("sasl.oauthbearer.client.credentials.client.secret", env.get("PASSWORD"));
            module = "oauthbearer.OAuthBearerLoginModule required extension_vhost=\"shop\";";
        }
        settings.put("sasl.jaas.config", SECURITY + module);
        return settings;
    }
}
