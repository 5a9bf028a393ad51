package reader

import (
	"regexp"
	"strings"

	"github.com/balsa-broker/balsa/internal/filter"
)

// sqlToken matches what plainSQL changes, and the texts and names in which it must change nothing.
var sqlToken = regexp.MustCompile(`'[^']*'|"[^"]*"|--[^\r\n]*|(?s:/\*.*?(\*/|$))|[\pL\d_$.]+`)

// plainSQL replaces what only RocketMQ's SQL has by spaces: comments, and the suffix L of an integer. Package filter
// does not accept them itself, because "--" is two minus signs in the filters that queues have stored.
func plainSQL(expression string) string {
	if len(expression) > filter.MaxLength { // the parser refuses it
		return expression
	}
	return sqlToken.ReplaceAllStringFunc(expression, func(token string) string {
		suffix := strings.TrimLeft(token, "0123456789")
		switch {
		case token[0] == '-' || (token[0] == '/' && strings.HasSuffix(token[2:], "*/")):
			return strings.Repeat(" ", len(token))
		case suffix != token && strings.EqualFold(suffix, "L"):
			return token[:len(token)-1] + " "
		}
		return token
	})
}
