package tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;
import static org.springframework.transaction.support.TransactionSynchronizationManager.registerSynchronization;

import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.NoTransactionException;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.PermanentFailureException;
import io.github.orderedoutbox.spring.OutboxTemplate;
import io.github.orderedoutbox.spring.OutboxTester;
import jakarta.servlet.Filter;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.web.servlet.request.MockMvcRequestBuilders;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.context.WebApplicationContext;

/** What holds with either transaction manager. */
@TestPropertySource(properties = "ordered-outbox.inbox.secrets=whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=")
abstract class SpringContract extends Fixture {
    @Autowired
    OutboxTemplate outbox;

    @Autowired
    OutboxTester tester;

    @Autowired
    Application.Service service;

    @Autowired
    JdbcTemplate jdbc;

    @Autowired
    WebApplicationContext context;

    final Batches batch = new Batches();

    /** Books the amount for the test's account. */
    abstract void book(long cents);

    @BeforeEach
    void bookByDefault() {
        afterBooking(() -> {});
    }

    void afterBooking(OutboxTesting.Action action) {
        Application.FUNCTION.set((event, _) -> {
            book(event.payload().cents());
            action.run();
        });
    }

    MockHttpServletResponse post(String path, Request request) throws Exception {
        var post = MockMvcRequestBuilders.post(path).content(request.body());
        request.headers().forEach((name, value) -> post.header(name, value));
        var mvc = MockMvcBuilders.webAppContextSetup(context)
                .addFilters(context.getBean("transactionalFilter", Filter.class));
        return mvc.build().perform(post).andReturn().getResponse();
    }

    List<Integer> postBatch(String messages, Handler.Function<Paid> function) throws Exception {
        Application.FUNCTION.set(function);
        return batch.send(messages, request -> post("/events", request).getContentAsString());
    }

    void assertFails(Request request, String reason) throws Exception {
        var response = post("/events", request);
        assertThat(response.getContentAsString()).contains(reason);
        assertThat(response.getStatus()).isEqualTo(500);
        assertThat(Database.ledger(account)).isEmpty();
    }

    private void swallowFailureOfService() {
        catchThrowable(() -> service.run(() -> {
            throw new IllegalStateException();
        }));
    }

    @Test
    void aFiltersTransactionCannotUndoTheCommit() throws Exception {
        assertThat(post("/events?filter=1", request()).getStatus()).isEqualTo(204);
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    void receiveSurvivesAnOuterRollback() {
        catchThrowable(() -> service.run(() -> {
            receive(context.getBean(Inbox.class), "{}");
            throw new IllegalStateException();
        }));
        assertThat(Database.received(account)).containsExactly("acquirer account Paid {}");
    }

    @Test
    void aCheckedExceptionRollsBack() throws Exception {
        afterBooking(() -> service.run(() -> {
            throw new IOException("no account");
        }));
        assertFails(request(), "IOException: no account");
    }

    @Test
    void aRollbackOnlyMarkFails() throws Exception {
        afterBooking(this::swallowFailureOfService);
        assertFails(request(), "marked rollback-only");
    }

    @Test
    void aRejectedWriteFails() throws Exception {
        assertFails(request("{\"cents\": -1}", "{}"), "ledger_cents_check");
    }

    @Test
    void beforeCommitCallbacksAreVerified() throws Exception {
        afterBooking(() -> registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCommit(boolean readOnly) {
                catchThrowable(() -> jdbc.execute("SELECT 1/0"));
            }
        }));
        assertFails(request(), "caught an SQL error");
    }

    @Test
    void aFailureAfterTheCommitIsASuccess() throws Exception {
        afterBooking(() -> registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                throw new IllegalStateException("no mail server");
            }
        }));
        assertThat(post("/events", request()).getStatus()).isEqualTo(204);
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    void everyMessageHasItsOwnTransaction() throws Exception {
        postBatch(
                "a1 a2 b3",
                (event, _) -> service.run(() -> outbox.enqueue(PAID.message(event.aggregateId(), event.payload()))));
        assertThat(batch.written("created_at")).hasSize(3).doesNotHaveDuplicates();
    }

    @Test
    void aRollbackOnlyMarkFailsItsOwnMessage() throws Exception {
        var statuses = postBatch("a1 a2 a3 b4", (event, _) -> {
            if (event.payload().cents() == 2) {
                swallowFailureOfService();
            }
        });
        assertThat(statuses).containsExactly(204, 500, null, null);
    }

    @Test
    void aCallbackKeepsItsCauseAndTrace() throws Exception {
        postBatch("a1 a2 a3", (event, _) -> {
            batch.seen.add(event.id());
            if (event.payload().cents() == 2) {
                registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        outbox.enqueue(PAID.message(event.aggregateId(), event.payload()));
                    }
                });
            }
        });
        assertThat(batch.seen).hasSize(3);
        assertThat(batch.written("headers ->> 'outbox-cause'"))
                .singleElement()
                .asString()
                .contains((String) batch.seen.get(1));
        assertThat(batch.written("headers ->> 'traceparent'")).containsExactly(Batches.trace(2));
    }

    @Test
    void aFailedCallbackSkipsNoOtherMessages() throws Exception {
        var statuses = postBatch(
                "a1 a2",
                (event, _) -> registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        batch.seen.add(event.payload().cents());
                        throw new IllegalStateException("no mail server");
                    }
                }));
        assertThat(statuses).containsExactly(204, 204);
        assertThat(batch.seen).containsExactly(1L, 2L);
    }

    @Test
    void aRejectedChangeTakesItsMessageAlong() {
        assertThatThrownBy(() -> service.run(() -> {
                    outbox.enqueue(paid);
                    book(-1);
                }))
                .hasMessageContaining("ledger_cents_check");
        assertThat(Database.written("id", account)).isEmpty();
    }

    @Test
    void aSwallowedFailureToEnqueueRollsBack() {
        var invalid = EventType.text("Noted", "account").message(account, "\ud83d");
        assertThatThrownBy(() -> service.run(() -> {
                    book(5);
                    catchThrowable(() -> outbox.enqueue(invalid));
                }))
                .hasMessageContaining("rollback-only");
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    void enqueueNeedsATransaction() {
        assertThatThrownBy(() -> outbox.enqueue(paid)).isInstanceOf(NoTransactionException.class);
    }

    @Test
    void aReadOnlyTransactionIsRefused() {
        assertThatThrownBy(() -> service.read(() -> outbox.enqueue(paid))).hasMessageContaining("remove readOnly");
    }

    @Test
    void anotherDatabasesTransactionIsRefused() {
        new TransactionTemplate(new JdbcTransactionManager(Database.POOL)).executeWithoutResult(_ -> {
            // This binds a connection of the outbox's pool to the thread.
            jdbc.execute("SELECT 1");
            assertThatThrownBy(() -> outbox.enqueue(paid)).isInstanceOf(NoTransactionException.class);
        });
    }

    @Test
    void anEndedTransactionIsRefused() throws Exception {
        List<Throwable> errors = new ArrayList<>();
        service.run(() -> registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                errors.add(catchThrowable(() -> outbox.enqueue(paid)));
            }

            @Override
            public void afterCompletion(int status) {
                errors.add(catchThrowable(() -> service.run(() -> outbox.enqueue(paid))));
            }
        }));
        assertThat(errors).hasSize(2).allMatch(NoTransactionException.class::isInstance);
    }

    @Test
    void withoutTransactionCommitsAfterTheEnd() throws Exception {
        service.run(() -> registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                outbox.withoutTransaction().enqueue(paid);
            }
        }));
        assertThat(Database.written("id", account)).hasSize(1);
    }

    @Test
    @Transactional
    void theTesterJoinsTheTestsTransaction() throws Exception {
        afterBooking(() -> outbox.enqueue(paid));
        tester.assertEnqueues(() -> tester.deliver(paid), paid);
        assertThat(jdbc.queryForObject("SELECT cents FROM ledger WHERE account = ?", Long.class, account))
                .isEqualTo(5);
        assertThat(Database.ledger(account)).isEmpty();
    }

    @Test
    @Transactional
    void theTestGoesOnAfterAFailure() throws Exception {
        afterBooking(() -> service.run(() -> {
            throw new PermanentFailureException("closed");
        }));
        assertThatThrownBy(() -> tester.deliver(paid)).isInstanceOf(PermanentFailureException.class);
        bookByDefault();
        tester.deliver(PAID.message(account, new Paid(6)));
        assertThat(jdbc.queryForObject("SELECT cents FROM ledger WHERE account = ?", Long.class, account))
                .isEqualTo(6);
    }

    @Test
    @Transactional
    void theTesterSeesARollbackOnlyMark() {
        afterBooking(this::swallowFailureOfService);
        assertThatThrownBy(() -> tester.deliver(paid)).hasMessageContaining("marked rollback-only");
    }

    @Test
    void theTesterCommitsWithoutATransaction() throws Exception {
        afterBooking(() -> outbox.enqueue(paid));
        tester.assertEnqueues(() -> tester.deliver(paid), paid);
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    @Timeout(value = 30, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
    void requiresNewFailsInsteadOfHanging() {
        assertThatThrownBy(() -> service.run(() -> {
                    outbox.enqueue(paid);
                    service.runSeparately(() -> outbox.enqueue(paid));
                }))
                .hasMessageContaining("would wait forever");
        assertThat(Database.written("id", account)).isEmpty();
    }

    @Test
    void requiresNewCanEnqueueWithoutThatLock() throws Exception {
        service.run(() -> {
            outbox.enqueue(paid);
            service.runSeparately(
                    () -> outbox.enqueueAll(List.of(paid.unordered(), PAID.message(account + "-other", new Paid(1)))));
        });
        assertThat(Database.written("id", account)).hasSize(3);
    }

    @Test
    void aSecondOpenTransactionIsRefused() throws Exception {
        var other = new TransactionTemplate(new JdbcTransactionManager(Database.POOL));
        assertThatThrownBy(() -> service.run(() -> other.execute(_ -> outbox.enqueue(paid))))
                .isInstanceOf(NoTransactionException.class)
                .hasMessageContaining("transaction of another DataSource");
        assertThat(Database.written("id", account)).isEmpty();
    }

    @Test
    void aSecondOpenTransactionCanBeReadOnlyOrAccepted() throws Exception {
        var other = new TransactionTemplate(new JdbcTransactionManager(Database.POOL));
        var accepting = outbox.withoutTransaction();
        service.run(() -> other.execute(_ -> accepting.enqueue(paid)));
        other.setReadOnly(true);
        var reading = other.getTransactionManager().getTransaction(other);
        try {
            service.run(() -> outbox.enqueue(paid));
        } finally {
            other.getTransactionManager().rollback(reading);
        }
        assertThat(Database.written("id", account)).hasSize(2);
    }

    @Test
    @Transactional
    void theTesterFindsAWriteOutside() {
        Application.FUNCTION.set((_, _) -> service.runSeparately(() -> book(5)));
        assertThatThrownBy(() -> tester.deliver(paid))
                .isInstanceOf(AssertionError.class)
                .hasMessageContainingAll("public.ledger", "outside its transaction");
    }

    @Test
    void theTesterCanAllowAWriteOutside() throws Exception {
        Application.FUNCTION.set((_, _) -> service.runSeparately(() -> book(5)));
        tester.rollbackCheck(false).deliver(paid);
        assertThat(Database.ledger(account)).containsExactly(5L);
    }

    @Test
    void theTesterRunsCommitCallbacksOnce() throws Exception {
        var commits = new AtomicInteger();
        afterBooking(() -> registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                commits.incrementAndGet();
            }
        }));
        tester.deliver(paid);
        assertThat(commits).hasValue(1);
    }

    @Test
    @Transactional
    void aMessageOfAnotherTransactionDoesNotCount() {
        assertThatThrownBy(() -> tester.assertEnqueues(() -> service.runSeparately(() -> outbox.enqueue(paid)), paid))
                .hasMessageContaining("but found\n  []");
    }

    @Test
    @Transactional
    void aChangeOfAnotherTransactionIsFound() {
        OutboxTesting.Action action = () -> {
            service.runSeparately(() -> book(5));
            outbox.enqueue(paid);
        };
        assertThatThrownBy(() -> tester.assertEnqueues(action, paid))
                .hasMessageContainingAll("public.ledger", "committed without the message");
    }

    @Test
    @Transactional
    void aMessageThatCannotCommitDoesNotCount() {
        OutboxTesting.Action action = () -> {
            outbox.enqueue(paid);
            swallowFailureOfService();
        };
        assertThatThrownBy(() -> tester.assertEnqueues(action, paid)).hasMessageContaining("no message would commit");
    }
}
