package io.github.orderedoutbox;

import com.standardwebhooks.Webhook;
import com.standardwebhooks.exceptions.EmptyWebhookSecretException;
import com.standardwebhooks.exceptions.WebhookVerificationException;
import java.util.HashMap;
import java.util.List;
import java.util.function.UnaryOperator;

/** Verifies Standard Webhooks signatures, with any of the secrets. */
final class Secrets {
    private static final List<String> HEADERS = List.of("webhook-id", "webhook-timestamp", "webhook-signature");

    private final List<Webhook> verifiers;
    private final String first;

    Secrets(List<String> secrets) {
        if (secrets.isEmpty()) {
            throw new IllegalArgumentException(
                    "the inbox has no secret: set its secrets to those of the dispatcher's --webhook-secret-file");
        }
        verifiers = secrets.stream().map(Secrets::verifier).toList();
        first = secrets.getFirst().strip();
    }

    private static Webhook verifier(String secret) {
        // Without a cause, which would quote a character of the secret.
        var malformed = new IllegalArgumentException(
                "a secret of the inbox is unset, empty or malformed: use whsec_ followed by Base64");
        if (secret == null || !secret.strip().startsWith("whsec_")) {
            throw malformed;
        }
        try {
            return new Webhook(secret.strip());
        } catch (EmptyWebhookSecretException | IllegalArgumentException _) {
            throw malformed;
        }
    }

    String first() {
        return first;
    }

    void verify(String body, UnaryOperator<String> header) {
        if (body.isEmpty()) {
            throw new BadRequestException(401, "the body is empty: let no filter or parser read it before the inbox");
        }
        var headers = new HashMap<String, List<String>>();
        for (String name : HEADERS) {
            String value = header.apply(name);
            if (value == null) {
                throw new BadRequestException(
                        401, "the header " + name + " is missing: run the dispatcher with --webhook-secret-file");
            }
            headers.put(name, List.of(value));
        }
        if (verifiers.stream().noneMatch(verifier -> accepts(verifier, body, headers))) {
            throw new BadRequestException(
                    401, "the signature is wrong or old: compare the secrets and the clocks, and pass the raw body");
        }
    }

    private static boolean accepts(Webhook verifier, String body, HashMap<String, List<String>> headers) {
        try {
            verifier.verify(body, headers);
            return true;
        } catch (WebhookVerificationException _) {
            return false;
        }
    }
}
