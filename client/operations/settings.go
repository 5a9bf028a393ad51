package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/units"
)

// ConfigTarget is a resource that has settings. A broker target with an empty name stands for all brokers.
type ConfigTarget struct {
	Kind kmsg.ConfigResourceType
	Name string
}

func (t ConfigTarget) String() string {
	switch t.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return "topic " + t.Name
	case kmsg.ConfigResourceTypeGroupConfig:
		return "group " + t.Name
	}
	if t.Name == "" {
		return "all brokers"
	}
	return "broker " + t.Name
}

// oneBroker reports whether the target is a single broker. Only that broker can describe its settings.
func (t ConfigTarget) oneBroker() bool {
	return t.Name != "" && (t.Kind == kmsg.ConfigResourceTypeBroker || t.Kind == kmsg.ConfigResourceTypeBrokerLogger)
}

// Own returns the config source of the values that are set on the target itself.
func (t ConfigTarget) Own() kmsg.ConfigSource {
	switch {
	case t.Kind == kmsg.ConfigResourceTypeTopic:
		return kmsg.ConfigSourceDynamicTopicConfig
	case t.Kind == kmsg.ConfigResourceTypeGroupConfig:
		return kmsg.ConfigSourceGroupConfig
	case t.Name == "":
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDynamicBrokerConfig
}

// Described holds the settings of one target.
type Described struct {
	ConfigTarget
	Configs []kmsg.DescribeConfigsResponseResourceConfig // sorted by name
}

// Find returns a setting, or nil.
func (d Described) Find(name string) *kmsg.DescribeConfigsResponseResourceConfig {
	i := slices.IndexFunc(d.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == name })
	if i < 0 {
		return nil
	}
	return &d.Configs[i]
}

// maxDescribed bounds the targets of one request, because brokers limit the size of their responses.
const maxDescribed = 500

// DescribeConfigs returns the settings of the targets. If some targets cannot be described, it returns an error
// together with the settings of the others.
func DescribeConfigs(ctx context.Context, adm Client, targets []ConfigTarget) ([]Described, error) {
	var out []Described
	var failures []error
	for some := range slices.Chunk(targets, maxDescribed) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.IncludeSynonyms, req.IncludeDocumentation = true, true
		for _, t := range some {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = t.Kind, t.Name
			req.Resources = append(req.Resources, r)
		}
		for _, shard := range adm.Kafka.RequestSharded(ctx, req) {
			if shard.Err != nil {
				for _, r := range shard.Req.(*kmsg.DescribeConfigsRequest).Resources {
					t := ConfigTarget{r.ResourceType, r.ResourceName}
					err := BrokerError(t.String(), shard.Err, "")
					if t.oneBroker() {
						err = kind(ErrUnreachable, fmt.Errorf("%s does not answer, and no other broker knows its settings (%w)", t, shard.Err))
					}
					failures = append(failures, err)
				}
				continue
			}
			for _, r := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
				t := ConfigTarget{r.ResourceType, r.ResourceName}
				if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
					failures = append(failures, BrokerError(t.String(), err, TextOf(r.ErrorMessage)))
					continue
				}
				slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
				out = append(out, Described{t, r.Configs})
			}
		}
	}
	slices.SortFunc(out, func(a, b Described) int {
		return slices.Index(targets, a.ConfigTarget) - slices.Index(targets, b.ConfigTarget)
	})
	return out, errors.Join(failures...)
}

// SettingChange is a new value for a setting. A nil Value removes the override.
type SettingChange struct {
	Name  string
	Value *string
}

// AlterConfigs changes the settings of the targets. If validateOnly is true, the brokers only check the change. It
// returns the errors by target.
func AlterConfigs(ctx context.Context, adm Client, targets []ConfigTarget, changes []SettingChange, validateOnly bool) map[ConfigTarget]error {
	failures := map[ConfigTarget]error{}
	for _, t := range targets {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.ValidateOnly = validateOnly
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = t.Kind, t.Name
		for _, change := range changes {
			c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			c.Name, c.Value = change.Name, change.Value
			if change.Value == nil {
				c.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			r.Configs = append(r.Configs, c)
		}
		req.Resources = append(req.Resources, r)
		var err error
		if t.Kind == kmsg.ConfigResourceTypeBroker && t.oneBroker() {
			// Any Balsa broker can change the settings of another broker, even of a broker that is down. Apache Kafka
			// rejects such a request, so it is then sent to the target broker itself.
			if err = alteredConfigs(adm.Kafka.Request(ctx, AnyBroker{Request: req})); !errors.Is(err, kerr.InvalidRequest) {
				failures[t] = err
				continue
			}
		}
		failures[t] = alteredConfigs(adm.Kafka.Request(ctx, req))
	}
	return failures
}

// alteredConfigs returns the error in the response for one target.
func alteredConfigs(resp kmsg.Response, err error) error {
	if err != nil {
		return err
	}
	for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return BrokerError(ConfigTarget{r.ResourceType, r.ResourceName}.String(), err, TextOf(r.ErrorMessage))
		}
	}
	return nil
}

// PlainSetting converts a value such as 7d to milliseconds for settings named *.ms, and 1GB to bytes for *.bytes,
// because Kafka accepts only plain numbers. It returns false for any other value, which is left for the broker to
// check.
func PlainSetting(name, value string) (int64, bool) {
	if n, err := strconv.ParseFloat(value, 64); err == nil {
		// Helm writes large numbers as 6.048e+08.
		isAmount := strings.HasSuffix(name, ".ms") || strings.HasSuffix(name, ".bytes")
		if isAmount && strings.ContainsAny(value, ".eE") && n == math.Trunc(n) && math.Abs(n) < 1<<53 {
			return int64(n), true
		}
		return 0, false
	}
	switch {
	case strings.HasSuffix(name, ".ms"):
		d, err := units.Duration(value)
		return d.Milliseconds(), err == nil && d%time.Millisecond == 0
	case strings.HasSuffix(name, ".bytes"):
		n, err := units.Size(value)
		return n, err == nil
	}
	return 0, false
}
