package amqp

import (
	"context"
	"errors"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// ackedInTransaction returns a channel whose open transaction has acknowledged one message.
func ackedInTransaction(t *testing.T, address string) *client.Channel {
	t.Helper()
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	publish(t, ch, "q", "0")
	if err := ch.Tx(); err != nil {
		t.Fatal(err)
	}
	d, ok, err := ch.Get("q", false)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	if err := d.Ack(false); err != nil {
		t.Fatal(err)
	}
	return ch
}

func TestCommitIsAnsweredAfterItsAcksAreStored(t *testing.T) {
	_, m, address := start(t)
	storing, stored := make(chan struct{}, 1), make(chan struct{})
	m.onFlush = func(ctx context.Context) error {
		storing <- struct{}{}
		select {
		case <-stored:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	ch := ackedInTransaction(t, address)
	committed := make(chan error, 1)
	go func() { committed <- ch.TxCommit() }()
	select {
	case err := <-committed:
		t.Fatalf("the commit was answered before its acknowledgement was stored: %v", err)
	case <-storing:
	}
	close(stored)
	if err := receive(t, committed); err != nil {
		t.Fatal(err)
	}
}

func TestCommitFailsIfItsAcksCameTooLate(t *testing.T) {
	_, m, address := start(t)
	ch := ackedInTransaction(t, address)
	m.reclaimed.Store(true)
	err := ch.TxCommit()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != client.PreconditionFailed {
		t.Fatalf("the commit returned %v, want 406", err)
	}
}
