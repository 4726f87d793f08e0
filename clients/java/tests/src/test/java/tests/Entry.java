package tests;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.PostPersist;
import jakarta.persistence.Table;

/** Its id is assigned, so Hibernate defers the INSERT until it flushes. */
@Entity
@Table(name = "ledger")
class Entry {
    @Id
    private String account;

    private long cents;

    private transient Runnable listener = () -> {};

    Entry() {}

    Entry(String account, long cents) {
        this.account = account;
        this.cents = cents;
    }

    long getCents() {
        return cents;
    }

    void setCents(long cents) {
        this.cents = cents;
    }

    Entry afterInsert(Runnable action) {
        listener = action;
        return this;
    }

    @PostPersist
    void inserted() {
        listener.run();
    }
}
