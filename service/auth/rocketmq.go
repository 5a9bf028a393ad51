package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// OnRocketMQTopic is the permission for an operation on a topic that a RocketMQ client names in its virtual host.
//
// A group's retry topic belongs to the group. Its members read it, and write to it when a send-back fails, so Read on
// the group takes the place of the usual allow rules.
func OnRocketMQTopic(op kmsg.ACLOperation, vhost, name string) Right {
	r := OnQueue(op, vhost, name)
	r.asTopic = true
	switch op {
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate, kmsg.ACLOperationDescribe:
		if group, ok := strings.CutPrefix(name, rocketmq.RetryPrefix); ok && group != "" {
			r.retriesOf = meta.Qualify(vhost, group)
		}
	}
	return r
}

// OnRocketMQDeadLetters is the permission to write to the dead-letter queue of a consumer group. As for the retry
// topic, Read on the group takes the place of the allow rules, and deny rules apply.
func OnRocketMQDeadLetters(vhost, group string) Right {
	r := OnQueue(kmsg.ACLOperationWrite, vhost, options.DerivedName(rocketmq.DLQPrefix, group))
	r.retriesOf = meta.Qualify(vhost, group)
	return r
}

// onOwnGroup returns the permission on the group that stands for a permission on its retry topic.
func (r Right) onOwnGroup() Right {
	own := Right{Operation: kmsg.ACLOperationRead, Type: kmsg.ACLResourceTypeGroup, Name: r.retriesOf}
	if r.Operation == kmsg.ACLOperationDescribe {
		own.Operation = r.Operation
	}
	return own
}

// Describe names a permission for the client that lacks it, as in: read on topic "orders".
func (r Right) Describe() string {
	if r.retriesOf != "" {
		r = r.onOwnGroup()
	}
	return fmt.Sprintf("%s on %s %.300q", api.EnumName(r.Operation), api.EnumName(r.Type), r.Name)
}

// The reasons for refusing a signature, which only the log shows.
var (
	errUnsigned       = errors.New("the request has no AccessKey")
	errNoSecret       = errors.New("there is no such user, or the user has no secret for signatures")
	errWrongSignature = errors.New("wrong signature")
)

// Signature authenticates one request of a RocketMQ client, whose identity so far is id. The function signedWith
// reports whether the request was signed with a secret. A failure is handled as in Password.
func (g *Guard) Signature(
	ctx context.Context, id Identity, user string, signedWith func(secret []byte) bool,
) (Identity, error) {
	user = g.o.Image().StoredUser(user)
	a := attempt{user, id.Host, "signature"}
	secret := g.o.Image().SigningSecret(user)
	valid := signedWith(secret) // also without a secret, so that the time does not reveal which users have one
	switch {
	case user == "":
		return Identity{}, g.failed(ctx, a, errUnsigned)
	case len(secret) == 0:
		return Identity{}, g.failed(ctx, a, errNoSecret)
	case !valid:
		return Identity{}, g.failed(ctx, a, errWrongSignature)
	}
	if id.name() == user && shows[*knownSecret](g, id) {
		return id, nil
	}
	if err := g.admit(ctx, a); err != nil {
		return Identity{}, err
	}
	return provenIdentity(user, id.Host, &knownSecret{user, secret}), nil
}

// knownSecret is the evidence of a client that has signed a request. It is immutable.
type knownSecret struct {
	user   string
	secret []byte
}

func (s *knownSecret) check(img *meta.Image, _ time.Time) (time.Time, error) {
	if !bytes.Equal(img.SigningSecret(s.user), s.secret) {
		return time.Time{}, fmt.Errorf("the secret of user '%s' was changed or removed", s.user)
	}
	return time.Time{}, nil
}
