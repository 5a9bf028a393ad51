package definition

import (
	"cmp"
	"encoding/json"
	"net"
	"net/url"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// StoredMove is the value of a move's definition.
type StoredMove struct {
	URIs       []string `json:"uri"`
	Management []string `json:"management,omitempty"`
	api.MoveSelection
	Back bool `json:"back,omitempty"`
}

// Move takes the queues of another broker. The metadata lists those separately.
type Move struct {
	StoredMove
	Nodes []*URI
	APIs  []*url.URL // of the management API, which gets the login of the first node

	include, exclude config.Patterns
}

// Selects reports whether the patterns select a queue.
func (m *Move) Selects(queue string) bool { return m.include.Match(queue) && !m.exclude.Match(queue) }

// NodesIn returns the URIs of a virtual host of the source.
func (m *Move) NodesIn(vhost string) (list []*URI) {
	for _, node := range m.Nodes {
		u := *node
		u.VHost, u.Shown = vhost, node.Shown+"/"+url.PathEscape(vhost)
		list = append(list, &u)
	}
	return list
}

// Source names the source without its login.
func (m *Move) Source() string { return m.Nodes[0].Shown }

func readMove(o object, value []byte) *Move {
	m := &Move{Nodes: o.uris("uri", false)}
	if json.Unmarshal(value, &m.StoredMove) != nil || o.err != nil {
		o.fail("the definition of a move is malformed")
		return m
	}

	for _, u := range m.Nodes {
		u.Shown = strings.TrimSuffix(u.Shown, "/")
		switch {
		case u.Local || u.User == "":
			o.fail("the URI of the source has the form amqp://USER:PASSWORD@HOST:PORT")
		case strings.Count(u.Shown, "/") > 2:
			o.fail("%s names a virtual host; leave it out, and select it with from-vhost", u.Shown)
		}
	}
	m.readManagement(o)

	var badInclude, badExclude error
	m.include, badInclude = config.CompilePatterns(cmp.Or(m.Queues, ".*"))
	m.exclude, badExclude = config.CompilePatterns(m.ExcludeQueues)
	if err := cmp.Or(badInclude, badExclude); err != nil {
		o.fail("the selection of queues: %v", err)
	}
	if m.IntoVHost != "" && m.FromVHost == "" {
		o.fail("into-vhost needs from-vhost, which selects one virtual host of the source")
	}
	return m
}

// readManagement sets the URLs of the management API, and lists their hosts among those that the definition dials.
func (m *Move) readManagement(o object) {
	texts := m.Management
	if len(texts) == 0 {
		for _, u := range m.Nodes {
			text := "http://" + net.JoinHostPort(u.Host, "15672")
			if u.TLS {
				text = "https://" + net.JoinHostPort(u.Host, "15671")
			}
			texts = append(texts, text)
		}
	}

	for _, text := range texts {
		u, err := url.Parse(strings.TrimSuffix(strings.TrimSuffix(text, "/"), "/api"))
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || u.User != nil ||
			u.RawQuery != "" || u.Fragment != "" || len(texts) > maxURIs {
			o.fail("a URL of the management API has the form http://HOST:PORT or https://HOST:PORT, without a login")
			return
		}
		m.APIs = append(m.APIs, u)

		port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
		o.result.URIs = append(o.result.URIs, &URI{Shown: u.String(), Host: strings.ToLower(u.Hostname()), Port: port})
	}
}
