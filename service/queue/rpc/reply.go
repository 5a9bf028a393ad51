package rpc

import (
	"context"
	"strconv"
	"strings"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// MailboxPrefix begins the name of a mailbox for direct replies. The broker's ID, a dot and a random token follow.
const MailboxPrefix = message.ReplyTo + "."

// A request of kind KindReply begins with one of these operations. The answer to OpReply has the index of each message
// whose mailbox does not exist, as a varint. Older brokers send an empty answer.
const (
	OpReply         = 0 // Message items follow, whose routing key is the name of a mailbox
	OpMailboxExists = 1 // the name of a mailbox follows; the answer is 1 if it exists, or 0
	maxMailbox      = 255
	mailboxTimeout  = 5 * time.Second
)

// MailboxBroker returns the ID of the broker that has the named mailbox. It returns false if the name is not a mailbox
// name.
func MailboxBroker(name string) (id int32, ok bool) {
	rest, ok := strings.CutPrefix(name, MailboxPrefix)
	if !ok {
		return 0, false
	}
	broker, _, ok := strings.Cut(rest, ".")
	n, err := strconv.ParseInt(broker, 10, 32)
	return int32(n), ok && err == nil
}

// MailboxExists asks a mailbox's broker whether the mailbox still exists. Before slow work, a server can check in this
// way that the caller is still connected.
func (s *Client) MailboxExists(ctx context.Context, name string) (bool, error) {
	id, ok := MailboxBroker(name)
	if !ok || len(name) > maxMailbox || s.Node.Image().Brokers[id] == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, mailboxTimeout)
	defer cancel()
	answer, err := s.Node.Call(ctx, id, clusterwire.KindReply, append([]byte{OpMailboxExists}, name...))
	if err != nil {
		return false, refusal.Errorf(refusal.Unavailable, "broker %d does not answer", id)
	}
	return len(answer) == 1 && answer[0] == 1, nil
}

// IsMailbox reports whether a routing key addresses a direct reply-to client instead of a queue.
func IsMailbox(key string) bool {
	_, ok := MailboxBroker(key)
	return ok
}
