package tests;

import static org.assertj.core.api.Assertions.assertThat;

import com.zaxxer.hikari.HikariDataSource;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.Response;
import jakarta.persistence.EntityManager;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PersistenceContext;
import java.sql.Connection;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.context.request.ServletWebRequest;

@SpringBootTest(properties = "spring.jpa.open-in-view=true")
class SpringJpaTest extends SpringContract {
    private static final String IS_BLOCKING =
            "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))";

    @PersistenceContext
    private EntityManager entities;

    private Response response;

    @Override
    void book(long cents) {
        entities.persist(new Entry(account, cents));
    }

    @Test
    @Timeout(30)
    void changeThenEnqueueDoesNotDeadlock() throws Exception {
        service.run(() -> book(1));
        var jpa = new FutureTask<Void>(() -> {
            service.run(() -> {
                entities.find(Entry.class, account).setCents(3);
                outbox.enqueue(PAID.message(account, new Paid(3)));
            });
            return null;
        });
        try (Connection tx = begin()) {
            value(tx, "UPDATE ledger SET cents = 2 WHERE account = '" + account + "' RETURNING 1");
            new Thread(jpa).start();
            while (value(tx, IS_BLOCKING) == null && !jpa.isDone()) {
                Thread.sleep(10);
            }
            new Outbox().enqueue(tx, PAID.message(account, new Paid(2)));
            tx.commit();
        }
        jpa.get();
        assertThat(Database.written("payload ->> 'cents'", account)).containsExactly("2", "3");
    }

    @Test
    void aFailedFlushFailsItsOwnMessage() throws Exception {
        // The second entry violates the primary key.
        var statuses = postBatch("a1 a2 a3 b4", (event, _) -> entities.persist(new Entry(event.aggregateId(), 5)));
        assertThat(statuses).containsExactly(204, 500, null, null);
        assertThat(Database.ledger(batch.account("a"))).containsExactly(5L);
        assertThat(Database.ledger(batch.account("b"))).isEmpty();
    }

    @Test
    void eachMessageLoadsItsEntitiesAgain() throws Exception {
        service.run(() -> book(9));
        postBatch("a1 a2 b3", (event, _) -> {
            jdbc.update(
                    "UPDATE ledger SET cents = ? WHERE account = ?",
                    event.payload().cents(),
                    account);
            batch.seen.add(entities.find(Entry.class, account).getCents());
        });
        assertThat(batch.seen).containsExactly(1L, 2L, 3L);
    }

    @Test
    void eachMessageTakesItsConnectionFromThePool() throws Exception {
        // The pool wraps a connection anew whenever it lends it.
        postBatch("a1 a2 b3", (_, _) -> batch.seen.add(DataSourceUtils.getConnection(jdbc.getDataSource())));
        assertThat(batch.seen).hasSize(3).doesNotHaveDuplicates();
    }

    @Test
    void aBatchLeavesTheConnectionOfAnOuterTransaction() throws Exception {
        service.run(() -> {
            jdbc.update("INSERT INTO ledger VALUES (?, 9)", account);
            assertThat(postBatch("a1 a2", (_, _) -> {})).containsExactly(204, 204);
        });
        assertThat(Database.ledger(account)).containsExactly(9L);
    }

    @Test
    void aSingleMessageKeepsTheViewsChanges() throws Exception {
        service.run(() -> book(9));
        Application.FUNCTION.set((_, _) -> {});
        var view = context.getBean(OpenEntityManagerInViewInterceptor.class);
        var web = new ServletWebRequest(new MockHttpServletRequest());
        view.preHandle(web);
        try {
            entities.find(Entry.class, account).setCents(7);
            request().sendTo(context.getBean(Inbox.class));
        } finally {
            view.afterCompletion(web, null);
        }
        assertThat(Database.ledger(account)).containsExactly(7L);
    }

    @Test
    void aConnectionThatTheControllerHasPreparedGetsOneMessage() throws Exception {
        var statuses = postToOwnController(() -> service.run(() -> jdbc.execute("SET app.tenant = 'of the request'")));
        assertThat(batch.seen).containsExactly("of the request");
        assertThat(statuses).containsExactly(204, null, null);
        assertThat(response.headers()).doesNotContainKey("Outbox-Batch");
    }

    @Test
    void aControllerThatUsesNoConnectionGetsBatches() throws Exception {
        assertThat(postToOwnController(() -> {})).containsExactly(204, 204, 204);
        assertThat(response.headers()).containsEntry("Outbox-Batch", "100");
    }

    /** Runs the action and then the inbox under open-session-in-view. Each handler notes its session's tenant. */
    private List<Integer> postToOwnController(OutboxTesting.Action action) throws Exception {
        var pool = context.getBean(HikariDataSource.class).getHikariPoolMXBean();
        Application.FUNCTION.set((_, tx) -> {
            batch.seen.add(value(tx, "SELECT current_setting('app.tenant', true)"));
            // Like a hook that resets the session. HikariCP would lend this connection again, with its tenant.
            pool.softEvictConnections();
        });
        var view = context.getBean(OpenEntityManagerInViewInterceptor.class);
        return batch.send("a1 a2 b3", request -> {
            var web = new ServletWebRequest(new MockHttpServletRequest());
            view.preHandle(web);
            try {
                action.run();
                response = request.sendTo(context.getBean(Inbox.class));
                return response.body();
            } finally {
                view.afterCompletion(web, null);
            }
        });
    }

    @Test
    void aBatchKeepsItsOptimisticLocks() throws Exception {
        postBatch("a1 a2 a3", (event, _) -> {
            jdbc.update("INSERT INTO versioned VALUES (?, 0) ON CONFLICT DO NOTHING", event.aggregateId());
            batch.seen.add(entities.find(Versioned.class, event.aggregateId(), LockModeType.OPTIMISTIC_FORCE_INCREMENT)
                    .version);
        });
        assertThat(batch.seen).containsExactly(0, 1, 2);
    }

    @Test
    void aListenerCanEnqueueDuringAFlush() throws Exception {
        service.run(() -> {
            entities.persist(new Entry(account, 5).afterInsert(() -> outbox.enqueue(paid)));
            entities.flush();
        });
        assertThat(Database.written("id", account)).hasSize(1);
    }

    @Test
    @Transactional
    void theTestsEntitiesSeeOneDelivery() throws Exception {
        var entry = new Entry(account, 1);
        entities.persist(entry);
        Application.FUNCTION.set((event, _) -> {
            Entry found = entities.find(Entry.class, account);
            found.setCents(found.getCents() + event.payload().cents());
        });
        tester.deliver(paid);
        assertThat(entry.getCents()).isEqualTo(6);
    }
}
