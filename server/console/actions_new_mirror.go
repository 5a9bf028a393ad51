package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// newMirrorFields are the fields that stand for a setting of a mirror. Each has the name of its flag.
var newMirrorFields = []struct{ name, setting, label, help string }{
	{
		"from", config.MirrorBootstrap, "Brokers of the source",
		"HOST:PORT, separated by commas. Empty if the brokers have the file NAME.properties, which a login needs.",
	},
	{
		"into-vhost", config.MirrorVHost, "Into the virtual host",
		"Its members see the source's names. Empty: the copies keep their names in the cluster.",
	},
	{"from-vhost", config.MirrorSourceVHost, "From the virtual host", "Of a Balsa source. Empty: /"},
	{
		"user-prefix", config.MirrorUserPrefix, "Prefix for users",
		"It is put before the user names in the ACLs that a virtual host receives.",
	},
	{"topics", config.MirrorTopicsInclude, "Topics", "Regular expressions, separated by commas. Empty: all topics."},
	{"accept", config.MirrorAccepted, "Accept", "Problems of the preview that you accept, such as security."},
}

func createMirrorAction() *action {
	fields := []field{{name: "mirror", label: "Name", required: true, isName: true}}
	for _, f := range newMirrorFields {
		fields = append(fields, field{name: f.name, label: f.label, help: f.help, isName: true})
	}
	fields = append(fields, field{
		name: "settings", label: "Further settings", kind: area,
		help: "One NAME=VALUE in each line, such as " + config.MirrorFactor + "=3.",
	})
	return &action{
		name: "create-mirror", section: "operations", list: "mirrors", title: "Create a mirror", verb: "Create",
		prepare: createMirror, fields: fields,
	}
}

// mirrorSettings parses the form for a new mirror. It also returns the equivalent flags.
func mirrorSettings(in url.Values) (settings map[string]string, flags []string, err error) {
	pairs, err := trimmedPairsOf(in, "settings")
	if err != nil {
		return nil, nil, err
	}
	settings = map[string]string{}
	for _, pair := range pairs {
		settings[pair[0]] = pair[1]
		flags = append(flags, "--config", pair[0]+"="+pair[1])
	}

	// A field overrides a line, as a flag overrides --config.
	for _, f := range newMirrorFields {
		if value := in.Get(f.name); value != "" {
			settings[f.setting] = value
			flags = append(flags, "--"+f.name, value)
		}
	}
	if err := config.ValidateMirror(settings); err != nil {
		return nil, nil, operations.Invalid("%v", err)
	}
	return settings, flags, nil
}

// createMirror uses the broker's check of the source as its preview.
func createMirror(v *visit, in url.Values) (*Change, error) {
	name := in.Get("mirror")
	if err := meta.CheckMirrorName(name); err != nil {
		return nil, invalidField("mirror", "%v", err)
	}
	settings, flags, err := mirrorSettings(in)
	if err != nil {
		return nil, err
	}
	check, err := v.adm.API().CheckMirror(v.ctx, api.MirrorCheckRequest{Name: name, Settings: settings})
	switch img := v.c.o.Node().Image(); {
	case err != nil:
		return nil, err
	case img.Mirror(name) != nil:
		return nil, &statusError{http.StatusConflict, "the mirror " + name + " exists already"}
	case (check.ClusterID == "" || check.ClusterID == img.ClusterID) && len(check.Findings) > 0:
		return nil, invalidField("from", "%s", check.Findings[0].Says)
	}

	// The preview names the queues whose messages are not copied, so confirming it is the consent to that.
	request := api.NewMirror{Name: name, Settings: settings, WithoutMessages: true}
	c := &Change{
		Says: fmt.Sprintf("Create the mirror %s, which copies %s, %s and %s of the cluster %s%s. Nothing is written "+
			"to the source.", name, pluralText(len(check.Topics), "topic"), pluralText(check.Groups, "group"),
			pluralText(check.ACLs, "ACL"), humanize.Name(check.ClusterID), intoVHost(settings[config.MirrorVHost])),
		Command: v.command("mirror create", []string{name}, flags...), back: link("mirror", "mirror", name),
		do: func() (string, error) {
			_, err := v.adm.API().CreateMirror(v.ctx, request)
			return "The mirror " + name + " was created.", err
		},
	}
	c.describeSource(check)
	return c, nil
}

func intoVHost(vhost string) string {
	if vhost == "" {
		return ""
	}
	return " into the virtual host " + humanize.Name(vhost)
}

// describeSource lists the topics and findings of a check. The source is in use, so the confirmation does not depend on
// its sizes.
func (c *Change) describeSource(check *api.MirrorCheck) {
	c.dependsOn(check.ClusterID)
	c.Columns = []string{"Topic", "Partitions", "Offsets"}
	for _, t := range check.Topics {
		c.row(t.Topic, t.Partitions, countText(float64(t.Offsets)))
		c.dependsOn(t.Topic)
	}

	for _, f := range check.Findings {
		level := "Warning:"
		if f.Problem {
			level = "Problem:"
		}
		c.warn(strings.TrimSpace(level + " " + f.Says + " " + f.Remedy))
	}
}
