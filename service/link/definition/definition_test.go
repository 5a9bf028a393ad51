package definition

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func shovelFrom(uri string) []byte {
	return []byte(`{"src-uri": "` + uri + `", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}`)
}

func TestURIs(t *testing.T) {
	type parts struct{ text, shown, address, vhost, user, password string }
	for uri, want := range map[string]parts{
		"amqp://":                {"amqp://", "amqp://", "", "/", "", ""},
		"amqp:///shop":           {"amqp:///shop", "amqp:///shop", "", "shop", "", ""},
		"amqp://ann@/%2f":        {"amqp://ann@/%2f", "amqp:///%2f", "", "/", "ann", ""},
		" amqp://Old/ ":          {"amqp://Old/", "amqp://Old/", "old:5672", "/", "", ""},
		"amqps://[::1]/a%2Fb":    {"amqps://[::1]/a%2Fb", "amqps://[::1]/a%2Fb", "[::1]:5671", "a/b", "", ""},
		"amqp://a:p%40s@w@old:1": {"amqp://a:(hidden)@old:1", "amqp://old:1", "old:1", "/", "a", "p@s@w"},
		"amqp://a:b@old?hostname=vhost:x&heartbeat=5": {
			"amqp://a:(hidden)@old?hostname=vhost:x&heartbeat=5", "amqp://old", "old:5672", "x", "a", "b",
		},
	} {
		d, err := Parse(meta.ShovelComponent, shovelFrom(uri), Options{})
		testkit.Must(t, err)
		u := d.Shovel.From.URIs[0]
		got := parts{u.Text, u.Shown, u.Address(), u.VHost, u.User, u.Password}
		if u.Local {
			got.address = ""
		}
		if got != want || !strings.Contains(d.Value, want.text) {
			t.Errorf("%s is %+v in %s, want %+v", uri, got, d.Value, want)
		}
	}
}

// People forget to encode their passwords. No part of one may then pass for a host or a virtual host.
func TestErrorsHaveNoPassword(t *testing.T) {
	for _, uri := range []string{
		"amqp://a:12/secret@old", "amqp://a:12?secret@old", "amqp://a:12#secret@old", "amqp://a:secret%zz@old",
		"amqp://a:secret", "a:secret@old", "http://a:secret@old", "amqps://old?password=secret", "amqp://a:secret@:1",
	} {
		d, err := Parse(meta.ShovelComponent, shovelFrom(uri), Options{})
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s gives %+v and %v, want an error without the password", uri, d, err)
		}
	}
}

func TestHiddenPasswordGoesOnlyToItsLogin(t *testing.T) {
	first, err := Parse(meta.ShovelComponent, shovelFrom("amqps://a:secret@old/x"), Options{})
	testkit.Must(t, err)
	for uri, kept := range map[string]bool{
		"amqps://a:(hidden)@OLD:5671/y": true,
		"amqp://a:(hidden)@old:5671/x":  false, "amqps://a:(hidden)@other/x": false,
		"amqps://a:(hidden)@old:1/x": false, "amqps://b:(hidden)@old/x": false,
	} {
		d, err := Parse(meta.ShovelComponent, shovelFrom(uri), Options{Passwords: first.Passwords})
		testkit.Must(t, err)
		if got := d.Shovel.From.URIs[0].Password == "secret"; got != kept || (len(d.Missing) == 0) != kept {
			t.Errorf("%s gets the password: %v, and lacks %v", uri, got, d.Missing)
		}
	}
}

func TestWrongDefinitionsAreExplained(t *testing.T) {
	const ends = `"src-uri": "amqp://", "dest-uri": "amqp://"`
	const valid = ends + `, "src-queue": "a", "dest-queue": "b"`
	for keys, says := range map[string]string{
		`"src-queue": "a"`:                     "src-uri must be a URI",
		`"src-uri": [], "src-queue": "a"`:      "src-uri must be a URI",
		ends:                                   "src-queue or src-exchange is missing",
		ends + `, "src-queue": "a"`:            "leads back",
		valid + `, "dest-queue": "a"`:          "leads back",
		valid + `, "dest-qeueu": "c"`:          `"dest-qeueu" is unknown`,
		valid + `, "dest-exchange": "x"`:       "exclude each other",
		valid + `, "src-prefetch-count": 1e6`:  "from 0 to 65535",
		valid + `, "ack-mode": "never"`:        "ack-mode must be one of",
		valid + `, "src-delete-after": "soon"`: "src-delete-after must be a whole number",
		valid + `, "src-queue-args": 1`:        "src-queue-args must be a JSON object",
		valid + `, "src-protocol": "amqp10"`:   "src-address is missing",

		valid + `, "src-consumer-args": {"x-stream-offset": 0}`:  "a stream cannot be the source",
		valid + `, "dest-publish-properties": {"colour": "red"}`: `"colour" is unknown`,
	} {
		if _, err := Parse(meta.ShovelComponent, []byte("{"+keys+"}"), Options{}); err == nil ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("{%s} gets %v, want %q", keys, err, says)
		}
	}
}

func TestSetOverridesItsUpstream(t *testing.T) {
	upstream, err := Parse(meta.UpstreamComponent,
		[]byte(`{"uri": "amqp://a:b@old", "max-hops": 3, "expires": 9}`), Options{})
	testkit.Must(t, err)
	set, err := Parse(meta.UpstreamSetComponent,
		[]byte(`[{"upstream": "old", "exchange": "x", "max-hops": 2}]`), Options{})
	testkit.Must(t, err)

	u := upstream.With(set.Set[0])
	if u.Exchange != "x" || u.MaxHops != 2 || u.QueueArguments["x-expires"] != int64(9) ||
		u.URIs[0].Password != "b" || u.ReconnectDelay != time.Second || upstream.Upstream.MaxHops != 3 {
		t.Errorf("the member of the set is %+v, and the upstream %+v", u, upstream.Upstream)
	}
}

func TestRenamingChangesOnlyLocalURIs(t *testing.T) {
	rename := func(vhost string) string { return map[string]string{"/": "team b"}[vhost] }
	got := string(WithRenamedVHosts(shovelFrom("amqp://a:secret@old"), rename))
	if !strings.Contains(got, `"amqp://a:secret@old"`) || !strings.Contains(got, `"amqp:///team%20b"`) {
		t.Errorf("the renamed definition is %s", got)
	}
}

// A stored definition and its passwords mean the same as the one that was sent.
func FuzzParse(f *testing.F) {
	f.Add(shovelFrom("amqps://a:b@old/x?verify=verify_none"))
	f.Add([]byte(`{"uri": ["amqp://a:b@one", "amqp://two"], "expires": 1e3}`))
	f.Add([]byte(`[{"upstream": "old", "queue": "q"}]`))
	f.Fuzz(func(t *testing.T, value []byte) {
		for _, component := range meta.LinkComponents {
			sent, err := Parse(component, value, Options{})
			if err != nil || len(sent.Value) > meta.MaxArguments {
				continue
			}
			stored, err := Parse(component, []byte(sent.Value), Options{Passwords: sent.Passwords})
			if err != nil || stored.Value != sent.Value || !reflect.DeepEqual(stored.Passwords, sent.Passwords) {
				t.Errorf("%s is stored as %+v, which gives %+v and %v", value, sent, stored, err)
			}
		}
	})
}
