package router

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// maxKeyWords bounds the words of all routing keys in CC and BCC, because a topic exchange does some work for each word.
const maxKeyWords = 32_768

// Errors of the headers CC and BCC.
var (
	ErrKeys     = errors.New("the header CC or BCC is no array of strings")
	ErrLongKeys = fmt.Errorf("the routing keys in the headers CC and BCC may have %d bytes each, and %d words in total",
		meta.MaxQueueName, maxKeyWords)
)

var ccHeader, bccHeader = []byte("\x02CC"), []byte("\x03BCC")

// hasMoreKeys is a quick test that rules out CC and BCC headers for most messages.
func hasMoreKeys(properties []byte) bool {
	return len(properties) > 2 && (bytes.Contains(properties, ccHeader) || bytes.Contains(properties, bccHeader))
}

// MoreKeys returns the additional routing keys in the headers CC and BCC. If some are invalid, it returns the valid
// ones together with the error.
func MoreKeys(properties []byte) (more []string, invalid error) {
	if !hasMoreKeys(properties) {
		return nil, nil
	}
	headers, err := message.Headers(properties)
	if err != nil {
		return nil, err
	}
	words := 0
	for _, name := range []string{"CC", "BCC"} {
		value, present := headers[name]
		keys, wellFormed := value.([]any)
		for _, key := range keys {
			text, isText := key.(string)
			count := strings.Count(text, ".") + 1
			switch {
			case !isText:
				wellFormed = false
			case len(text) > meta.MaxQueueName || words+count > maxKeyWords:
				invalid = cmp.Or(invalid, ErrLongKeys)
			default:
				more, words = append(more, text), words+count
			}
		}
		if present && !wellFormed && invalid == nil {
			invalid = fmt.Errorf("%w: %s", ErrKeys, name)
		}
	}
	return more, invalid
}
