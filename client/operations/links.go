package operations

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// LinkKinds are the names by which the commands and the console know meta.LinkComponents, in the same order.
var LinkKinds = []string{"shovel", "upstream", "upstream-set"}

// LinkComponent returns the component for one of LinkKinds.
func LinkComponent(kind string) (string, error) {
	at := slices.Index(LinkKinds, kind)
	if at < 0 {
		return "", Invalid("the kind %.100q is not one of %s", kind, strings.Join(LinkKinds, ", "))
	}
	return meta.LinkComponents[at], nil
}

// LinkKind is the inverse of LinkComponent.
func LinkKind(component string) string {
	return LinkKinds[max(slices.Index(meta.LinkComponents, component), 0)]
}

// linkNames are the keys whose values are texts even if they look like numbers.
var linkNames = []string{
	"src-queue", "src-exchange", "src-exchange-key", "src-address", "src-consumer-name", "dest-queue", "dest-exchange",
	"dest-exchange-key", "dest-address", "exchange", "queue", "consumer-tag", "upstream",
}

// LinkValue returns a definition from KEY=VALUE pairs. In a set, each key upstream begins an entry.
func LinkValue(component string, pairs [][2]string) json.RawMessage {
	entries := []map[string]any{{}}
	for _, pair := range pairs {
		key, value := pair[0], TypedValue(pair[1])
		if _, isText := value.(string); !isText && slices.Contains(linkNames, key) {
			value = pair[1]
		}
		if component == meta.UpstreamSetComponent && key == "upstream" && len(entries[len(entries)-1]) > 0 {
			entries = append(entries, map[string]any{})
		}
		entries[len(entries)-1][key] = value
	}

	var value any = entries[0]
	if component == meta.UpstreamSetComponent {
		value = entries
	}
	encoded, _ := json.Marshal(value) // the values were decoded from JSON
	return encoded
}

// LinkEndText describes the source or the destination of a link.
func LinkEndText(e api.LinkEnd) string {
	what := e.Address
	switch {
	case e.Exchange != "" && e.Key != "":
		what = fmt.Sprintf("exchange %s (%s)", e.Exchange, e.Key)
	case e.Exchange != "":
		what = "exchange " + e.Exchange
	case e.Queue != "":
		what = "queue " + e.Queue
	}
	return strings.TrimSpace(what + " " + e.URI)
}

// LinkTitle names a link in a sentence.
func LinkTitle(id api.LinkID) string {
	if id.Upstream == "" {
		return id.Kind + " " + id.Name
	}
	if id.Kind == api.LinkMove {
		return fmt.Sprintf("queue %s of mirror %s", id.Name, id.Definition().Name)
	}
	return fmt.Sprintf("%s %s from upstream %s", id.Kind, id.Name, id.Upstream)
}
