package console

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func settingActions() []*action {
	name := field{name: "name", label: "Setting", required: true, kind: fixed}
	topic := field{name: "topic", label: "Topic", kind: fixed}
	quota := field{name: "quota", label: "Quota", choices: []string{
		"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate",
	}}
	entity := func(kind fieldKind) []field {
		help := "A name, or " + defaultEntity + " for each one without a quota of its own."
		return []field{{name: "user", label: "User", help: help, kind: kind}, {name: "client", label: "Client ID", help: help, kind: kind}, {name: "ip", label: "Address", help: help, kind: kind}}
	}
	fixedQuota := quota
	fixedQuota.kind, fixedQuota.required = fixed, true
	return []*action{
		{
			name: "set-topic-setting", section: "topics", title: "Change a setting of a topic", verb: "Change", prepare: changeSetting(true),
			fields: []field{topicParam, name, {name: "value", label: "Value", help: "Times and sizes may have units: 7d, 10GB."}},
		},
		{
			name: "set-setting", section: "operations", title: "Change a setting of the brokers", verb: "Change", prepare: changeSetting(true),
			fields: []field{name, {name: "value", label: "Value"}, {name: "broker", label: "Only for the broker", help: "Empty: for all brokers."}},
		},
		{
			name: "unset-setting", section: "operations", title: "Unset a setting", verb: "Unset", prepare: changeSetting(false),
			fields: []field{topic, {name: "broker", label: "Broker", help: "Without a topic and a broker, the setting of all brokers is unset.", kind: fixed}, name},
		},
		{
			name: "set-quota", section: "operations", title: "Set a quota", verb: "Set", prepare: changeQuota(true),
			fields: append([]field{quota, {name: "value", label: "Limit", help: "Per second and broker. Bytes may have a unit: 10MB.", required: true}}, entity("")...),
		},
		{name: "remove-quota", section: "operations", title: "Remove a quota", verb: "Remove", prepare: changeQuota(false), fields: append(entity(fixed), fixedQuota)},
	}
}

func changeSetting(set bool) func(*visit, url.Values) (*Change, error) {
	return func(v *visit, in url.Values) (*Change, error) {
		name, topic := strings.TrimSpace(in.Get("name")), in.Get("topic")
		target, scope := operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker, Name: strings.TrimSpace(in.Get("broker"))}, config.ScopeBroker
		switch {
		case topic != "" && target.Name != "":
			return nil, operations.Invalid("name a topic or a broker, not both")
		case topic != "":
			target, scope = operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeTopic, Name: topic}, config.ScopeTopic
		}
		if err := config.Known(scope, name); err != nil { // brokers would accept unsetting an unknown name
			return nil, operations.Invalid("%v", err)
		}
		change, flags := operations.SettingChange{Name: name}, flagsOf(in, "topic", "broker")
		c := &Change{Says: fmt.Sprintf("Unset %s of %s.", name, target), Command: v.command("config unset", []string{name}, flags...)}
		if set {
			value := strings.TrimSpace(in.Get("value"))
			if n, hasUnit := operations.PlainSetting(name, value); hasUnit && topic != "" {
				value = strconv.FormatInt(n, 10)
			}
			shown := humanize.Name(value)
			if meaning := inUnits(name, value); meaning != "" {
				shown += " (" + meaning + ")"
			}
			if config.Lookup(scope, name).Sensitive {
				shown = "a secret"
			}
			change.Value = &value
			c.Says, c.Command = fmt.Sprintf("Set %s of %s to %s.", name, target, shown), v.command("config set", []string{name + "=" + value}, flags...)
		}
		alter := func(validateOnly bool) error {
			return operations.AlterConfigs(v.ctx, v.adm, []operations.ConfigTarget{target}, []operations.SettingChange{change}, validateOnly)[target]
		}
		c.back = link("settings", "topic", topic, "broker", in.Get("broker"))
		c.do = func() (string, error) {
			return fmt.Sprintf("The setting %s of %s was changed.", name, target), alter(false)
		}
		if err := alter(true); err != nil {
			return nil, inField("value", err)
		}
		v.warnOfLosses(c, target, change)
		return c, nil
	}
}

// warnOfLosses says which records a new setting can delete, and binds the confirmation to them.
func (v *visit) warnOfLosses(c *Change, target operations.ConfigTarget, change operations.SettingChange) {
	if !operations.AffectsRetention(change) {
		return
	}

	// A user may be allowed to change settings without reading them. Their values are then unknown.
	described := operations.Described{ConfigTarget: target}
	if all, _ := operations.DescribeConfigs(v.ctx, v.adm, []operations.ConfigTarget{target}); len(all) > 0 {
		described = all[0]
	}
	for _, loss := range described.CountedLosses(v.ctx, v.adm, []operations.SettingChange{change}, &c.scope) {
		c.warn("Warning: " + loss + ".")
	}
}

func changeQuota(set bool) func(*visit, url.Values) (*Change, error) {
	return func(v *visit, in url.Values) (*Change, error) {
		var entity kadm.ClientQuotaEntity
		var flags []string
		for _, kind := range operations.QuotaEntities {
			switch name := in.Get(kind.Flag); name {
			case "":
			case defaultEntity:
				entity, flags = append(entity, kadm.ClientQuotaEntityComponent{Type: kind.Kind}), append(flags, "--"+kind.Defaults)
			default:
				entity = append(entity, operations.QuotaSubject(kind.Kind, name))
				flags = append(flags, "--"+kind.Flag, name)
			}
		}
		if len(entity) == 0 {
			return nil, operations.Invalid("say for whom: a user, a client or an address")
		}
		op, whom := kadm.AlterClientQuotaOp{Key: in.Get("quota"), Remove: !set}, operations.QuotaText(entity)
		c := &Change{Says: fmt.Sprintf("Remove %s of %s.", op.Key, whom), Command: v.command("quota remove", []string{op.Key}, flags...), back: link("quotas")}
		if set {
			value := strings.TrimSpace(in.Get("value"))
			var err error
			if op.Value, err = operations.QuotaValue(op.Key, value); err != nil {
				return nil, invalidField("value", "the limit: %v", err)
			}
			c.Says = fmt.Sprintf("Limit %s of %s to %s on each broker.", op.Key, whom, Quota{Quota: op.Key, Value: op.Value}.Text())
			c.Command = v.command("quota set", []string{op.Key + "=" + value}, flags...)
		}
		alter := func(validateOnly bool) error {
			return operations.AlterQuotas(v.ctx, v.adm.Client, entity, []kadm.AlterClientQuotaOp{op}, validateOnly)
		}
		c.do = func() (string, error) { return "The quota of " + whom + " was changed.", alter(false) }
		return c, alter(true)
	}
}
