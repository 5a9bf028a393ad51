package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// interruptGrace delays a commit. Ctrl-C also stops the program that writes our input, and the end of the input can
// arrive just before the signal.
const interruptGrace = 100 * time.Millisecond

// transaction is the one transaction of balsa produce --transactional-id.
type transaction struct {
	id       string
	lifetime time.Duration
	endsSent atomic.Int32 // the number of EndTxn requests, including the client's retries
}

// newTransaction returns nil if the flags ask for no transaction.
func newTransaction(c *cli.Context) (*transaction, error) {
	t := &transaction{id: c.String("transactional-id"), lifetime: c.Duration("transaction-timeout")}
	switch {
	case !c.IsSet("transactional-id"):
		if c.IsSet("transaction-timeout") {
			base.Notef(c, "warning: the transaction timeout has no effect without --transactional-id")
		}
		return nil, nil
	case t.id == "":
		return nil, base.Usagef("--transactional-id must not be empty")
	case c.IsSet("rejects"):
		return nil, base.Usagef("--rejects and --transactional-id cannot be combined: a transaction stores all " +
			"records or none")
	case !acksAll(c):
		return nil, base.Usagef("--transactional-id needs --acks all")
	case t.lifetime < time.Millisecond || t.lifetime > 24*24*time.Hour: // The protocol has 31 bits of milliseconds.
		return nil, base.Usagef("--transaction-timeout must be between 1ms and 24d")
	}
	return t, nil
}

func acksAll(c *cli.Context) bool { return c.String("acks") == "all" || c.String("acks") == "-1" }

func acksNone(c *cli.Context) bool { return c.String("acks") == "0" || c.String("acks") == "none" }

func (t *transaction) options() []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(t.id), kgo.TransactionTimeout(t.lifetime), kgo.WithHooks(t)}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (t *transaction) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if kmsg.Key(key) == kmsg.EndTxn {
		t.endsSent.Add(1)
	}
}

// run calls send within the transaction, and commits only if send succeeds. An error states the outcome.
func (t *transaction) run(c *cli.Context, cl *kgo.Client, send func() error) error {
	if err := cl.BeginTransaction(); err != nil {
		return fmt.Errorf("the transaction cannot begin: %w", cmp.Or(errors.Unwrap(err), err))
	}
	err := send()
	if err == nil && retry.Sleep(c.Context, interruptGrace) != nil {
		err = context.Cause(c.Context)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()
	if err == nil {
		if err = cl.EndTransaction(ctx, kgo.TryCommit); err == nil {
			return nil
		}
		if !t.commitRefused(err) {
			return fmt.Errorf("the outcome of the transaction is unknown, because its commit was not confirmed: %w; "+
				"before you send the records again, check %s", err,
				base.CommandFormatter(c)("txn describe "+humanize.Shell(t.id)))
		}
	}
	aborted := cl.AbortBufferedRecords(ctx) == nil && cl.EndTransaction(ctx, kgo.TryAbort) == nil
	switch {
	case fenced(err):
		return fmt.Errorf("nothing was committed, because the transaction took longer than --transaction-timeout %v "+
			"or another producer uses its ID: %w", t.lifetime, err)
	case aborted:
		return fmt.Errorf("%w; the transaction was aborted", err)
	}
	return fmt.Errorf("%w; nothing was committed, but the abort was not confirmed: the transaction may stay open "+
		"until its timeout of %v", err, t.lifetime)
}

// commitRefused reports whether the error of a commit proves that nothing was committed. The refusal of a repeated
// request proves nothing, because the first one may have succeeded.
func (t *transaction) commitRefused(err error) bool {
	return t.endsSent.Load() <= 1 && (fenced(err) ||
		isAny(err, kerr.OperationNotAttempted, kerr.TransactionAbortable, kerr.TransactionalIDAuthorizationFailed))
}

func fenced(err error) bool {
	return isAny(err, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidTxnState)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
