package definition

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Hidden stands for a password in a URI.
const Hidden = api.HiddenPassword

const maxURIs = 32 // in one list

// URI is the address of a broker, in RabbitMQ's syntax.
type URI struct {
	Text  string // as it was written, with the password hidden
	Shown string // the same without the login and the query

	// Local is set for a URI without a host, which means this cluster. Only VHost then applies.
	Local      bool
	TLS        bool
	Host, Port string
	VHost      string

	User, Password string
	Query          url.Values
}

var (
	// fileParameters name files on the broker.
	fileParameters = []string{"cacertfile", "certfile", "keyfile"}

	knownParameters = append([]string{
		"auth_mechanism", "heartbeat", "hostname", "sasl", "server_name_indication", "verify",
		// These have no effect.
		"channel_max", "connection_timeout", "customize_hostname_check", "depth", "fail_if_no_peer_cert", "frame_max",
		"idle_time_out", "versions",
	}, fileParameters...)

	errSyntax = errors.New("a URI has the form amqp://USER:PASSWORD@HOST:PORT/VHOST or amqps://..., in which " +
		"characters such as @ : / ? # % are percent-encoded")
)

// LocalURI returns the URI of a virtual host of this cluster.
func LocalURI(vhost string) *URI {
	text := "amqp:///" + strings.ReplaceAll(url.QueryEscape(vhost), "+", "%20")
	return &URI{Text: text, Shown: text, Local: true, VHost: vhost}
}

// parseURI parses a URI. If local is set, its host is ignored. The errors do not quote it.
func parseURI(text string, local bool) (*URI, error) {
	// Split off the login. An @ after the host is probably the end of a password that has a slash or a question mark.
	text = strings.TrimSpace(text)
	scheme, rest, _ := strings.Cut(text, "://")
	at := strings.LastIndexByte(rest, '@')
	login, place := rest[:max(at, 0)], rest[at+1:]
	parsed, err := url.Parse(text)
	if err != nil || (scheme != "amqp" && scheme != "amqps") || strings.ContainsAny(login, "/?") ||
		strings.Contains(text, "#") {
		return nil, errSyntax
	}

	withoutQuery, _, _ := strings.Cut(place, "?")
	u := &URI{
		Text: text, Shown: scheme + "://" + withoutQuery, TLS: scheme == "amqps",
		Local: local || parsed.Host == "", Host: strings.ToLower(parsed.Hostname()), Port: parsed.Port(),
		VHost: cmp.Or(strings.TrimPrefix(parsed.Path, "/"), meta.DefaultVHost), User: parsed.User.Username(),
	}
	if u.Password, _ = parsed.User.Password(); u.Password != "" {
		user, _, _ := strings.Cut(login, ":")
		u.Text = scheme + "://" + user + ":" + Hidden + "@" + place
	}

	u.Port = cmp.Or(u.Port, map[bool]string{false: "5672", true: "5671"}[u.TLS])
	if port, err := strconv.ParseUint(u.Port, 10, 16); !u.Local && (err != nil || port == 0 || u.Host == "") {
		return nil, errSyntax
	}
	if u.Query, err = url.ParseQuery(parsed.RawQuery); err != nil {
		return nil, errSyntax
	}
	if vhost, named := strings.CutPrefix(u.Query.Get("hostname"), "vhost:"); named { // as AMQP 1.0 names it
		u.VHost = vhost
	}
	if len(u.VHost) > meta.MaxQueueName {
		return nil, fmt.Errorf("the name of a virtual host has at most %d bytes", meta.MaxQueueName)
	}
	return u, u.checkQuery()
}

func (u *URI) checkQuery() error {
	for _, name := range slices.Sorted(maps.Keys(u.Query)) {
		if !slices.Contains(knownParameters, name) {
			return fmt.Errorf("the parameter %.30q of a URI is not supported", name)
		}
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Query.Get("heartbeat"), "0"), 10, 16); err != nil {
		return errors.New("the parameter heartbeat must be a number of seconds")
	}
	if u.Query.Has("certfile") != u.Query.Has("keyfile") {
		return errors.New("the parameters certfile and keyfile belong together")
	}
	if u.ReadsFiles() && !u.TLS {
		return errors.New("a URI with certificates must begin with amqps://")
	}
	return nil
}

// Address returns HOST:PORT.
func (u *URI) Address() string { return net.JoinHostPort(u.Host, u.Port) }

// Login identifies the recipient of a password. A hidden password is reused only for the same login, so it is never
// sent to another host, or without TLS.
func (u *URI) Login() string {
	scheme, _, _ := strings.Cut(u.Text, "://")
	return scheme + "://" + url.User(u.User).String() + "@" + u.Address()
}

// ReadsFiles reports whether the URI names files on the broker.
func (u *URI) ReadsFiles() bool { return slices.ContainsFunc(fileParameters, u.Query.Has) }

// UsesCertificate reports whether the client's certificate replaces a password.
func (u *URI) UsesCertificate() bool {
	return strings.EqualFold(cmp.Or(u.Query.Get("auth_mechanism"), u.Query.Get("sasl")), "external")
}

// SamePlace reports whether two URIs certainly name the same virtual host.
func (u *URI) SamePlace(other *URI) bool {
	return u.VHost == other.VHost && u.Local == other.Local && (u.Local || u.Address() == other.Address())
}
