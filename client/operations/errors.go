package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// BrokerError turns a Kafka error into a message for the user. The text has the broker's message, or else a description
// of the error code, followed by the code's name.
func BrokerError(what string, err error, message string) error {
	var ke *kerr.Error
	if !errors.As(err, &ke) {
		return fmt.Errorf("%s: %w", what, err)
	}
	if message == "" || message == err.Error() || message == ke.Description {
		message = cmp.Or(causes[ke.Code], ke.Description)
	}
	if ke == kerr.UnknownTopicOrPartition && message == causes[ke.Code] && !strings.ContainsAny(what, ":/") {
		message = "there is no such topic; balsa topic list shows those that exist"
	}
	return rewordedError{fmt.Sprintf("%s: %s (%s)", what, message, ke.Message), err}
}

// causes holds replacement texts for the Kafka errors whose standard description explains the protocol rather than the
// user's mistake.
var causes = map[int16]string{
	kerr.UnknownTopicOrPartition.Code:            "there is no such topic or partition; balsa partition list shows those that exist",
	kerr.UnknownTopicID.Code:                     "the topic was deleted",
	kerr.InvalidTopicException.Code:              "this is not a valid topic for the request; a topic name has up to 249 ASCII letters, digits, '.', '_' and '-'",
	kerr.LeaderNotAvailable.Code:                 "the partition has no leader now; balsa partition list --unhealthy shows why",
	kerr.NotLeaderForPartition.Code:              "the partition's leader has changed; try again",
	kerr.TopicAuthorizationFailed.Code:           "you lack a permission on the topic; balsa acl explain shows which rule decides",
	kerr.GroupAuthorizationFailed.Code:           "you lack a permission on the group; balsa acl explain shows which rule decides",
	kerr.ClusterAuthorizationFailed.Code:         "you lack a permission on the cluster; balsa acl explain shows which rule decides",
	kerr.TransactionalIDAuthorizationFailed.Code: "you lack a permission on the transactional ID; balsa acl explain shows which rule decides",
}

// guessAtClose matches the Kafka client's guess at why a new connection was closed. A command has checked its TLS and
// SASL settings when it first connected, so the guess is misleading.
var guessAtClose = regexp.MustCompile(`broker closed the connection immediately [^?]*\?`)

// shardCount matches the admin client's prefix for the error of a request that goes to several brokers.
var shardCount = regexp.MustCompile(`request \w+ has \d+ separate shard errors, first: `)

// ErrorText returns the text of an error for a user. It rewords the Kafka errors that did not pass through BrokerError.
func ErrorText(err error) string {
	text := guessAtClose.ReplaceAllString(err.Error(), "a broker closed the connection")
	text = strings.ReplaceAll(text, context.DeadlineExceeded.Error(), "timed out")
	text = shardCount.ReplaceAllString(text, "")
	for code, cause := range causes {
		ke := kerr.TypedErrorForCode(code)
		text = strings.ReplaceAll(text, ke.Error(), cause+" ("+ke.Message+")")
	}
	return text
}

type rewordedError struct {
	text string
	err  error
}

func (e rewordedError) Error() string { return e.text }

func (e rewordedError) Unwrap() error { return e.err }

// TextOf dereferences s. It returns "" for nil.
func TextOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// GroupError is BrokerError for a group. It adds the remedy to errors that have one.
func GroupError(group string, err error, message string) error {
	switch {
	case errors.Is(err, kerr.GroupIDNotFound):
		return errNoGroup(group)
	case errors.Is(err, kerr.NonEmptyGroup):
		return rewordedError{fmt.Sprintf("group %s has members: stop them first (NON_EMPTY_GROUP)", group), err}
	case errors.Is(err, kerr.GroupSubscribedToTopic):
		return rewordedError{fmt.Sprintf("group %s consumes the topic: stop its members first (GROUP_SUBSCRIBED_TO_TOPIC)", group), err}
	}
	return BrokerError("group "+group, err, message)
}

func errNoGroup(group string) error {
	return Missing("there is no group %s", group)
}

// These errors classify failures for which the Kafka protocol has no code. Test for them with errors.Is. Their own text
// does not appear in the errors that wrap them.
var (
	ErrNotFound    = errors.New("not found")
	ErrInvalid     = errors.New("wrong input")
	ErrUnreachable = errors.New("no broker answers")
)

type kindError struct{ kind, err error }

func (e kindError) Error() string   { return e.err.Error() }
func (e kindError) Unwrap() []error { return []error{e.kind, e.err} }

func kind(of, err error) error { return kindError{of, err} }

// Invalid makes an error of the kind ErrInvalid.
func Invalid(format string, a ...any) error { return kind(ErrInvalid, fmt.Errorf(format, a...)) }

// Missing makes an error of the kind ErrNotFound.
func Missing(format string, a ...any) error { return kind(ErrNotFound, fmt.Errorf(format, a...)) }

// NotFound reports whether err means that a topic, group or other resource does not exist.
func NotFound(err error) bool {
	return isAny(err, ErrNotFound, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.GroupIDNotFound, kerr.TransactionalIDNotFound)
}

// Refused reports whether err means that authentication failed or a permission is missing.
func Refused(err error) bool {
	return isAny(err, kerr.SaslAuthenticationFailed, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed,
		kerr.TransactionalIDAuthorizationFailed)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// Reworded wraps err and replaces its text.
func Reworded(text string, err error) error { return rewordedError{text, err} }
