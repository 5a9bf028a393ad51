package queue

import (
	"strings"

	"github.com/balsa-broker/balsa/queue/refusal"
)

// HasLineBreak reports whether a name contains a carriage return or a line feed. No new queue or exchange gets such a name.
func HasLineBreak(name string) bool { return strings.ContainsAny(name, "\r\n") }

var lineBreaks = strings.NewReplacer("\r", "", "\n", "")

// CleanName removes line breaks from the name of a queue or exchange, as RabbitMQ does when one is declared, bound or deleted. It keeps
// the name if an older version has created something under it. Permissions must be checked on the result.
func (s *Service) CleanName(vhost, name string) string {
	if img := s.node.Image(); !HasLineBreak(name) || img.Queue(vhost, name) != nil || img.Exchange(vhost, name) != nil {
		return name
	}
	return lineBreaks.Replace(name)
}

func lineBreakInName(what, name string) error {
	return refusal.Errorf(refusal.Invalid, "the %s name %q contains a line break", what, name)
}
