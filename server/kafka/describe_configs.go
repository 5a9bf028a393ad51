package kafka

// DescribeConfigs (key 32, versions 1 to 4)
//
// Describes topics, brokers, groups and client metrics subscriptions; the last two need not exist. The broker name ""
// means the cluster-wide settings. As in Kafka, a broker describes only itself, because only it knows its static
// settings.
//
// Deviations from Kafka: settings without effect are read-only, and their documentation says so. Resources that do not
// fit into the response get POLICY_VIOLATION.

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

// maxDescribedBytes roughly limits the response, because a small request can ask for the documented settings of every
// topic.
const maxDescribedBytes = 64 << 20

func handleDescribeConfigs(
	s *Server, r *requestContext, req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse,
) {
	req.Resources = dedupe(req.Resources, func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} })
	size := 0
	for i := range req.Resources {
		res := &req.Resources[i]
		rr := kmsg.NewDescribeConfigsResponseResource()
		rr.ResourceType, rr.ResourceName = res.ResourceType, detach(res.ResourceName)
		var entries []config.Entry
		err := apiError(protocol.PolicyViolation, fmt.Sprintf("The response would exceed %d MiB: ask for fewer resources at once.", maxDescribedBytes>>20))
		if size < maxDescribedBytes {
			entries, err = s.describe(rr.ResourceType, rr.ResourceName)
		}
		rr.ErrorCode, rr.ErrorMessage = adminError(err)
		rr.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
		for j := range entries {
			if len(res.ConfigNames) > 0 && !slices.Contains(res.ConfigNames, entries[j].Name) {
				continue
			}
			c, n := describedConfig(&entries[j], req.IncludeSynonyms, req.IncludeDocumentation)
			showTopicsInSetting(r.space, rr.ResourceType, &c)
			rr.Configs = append(rr.Configs, c)
			size += n
		}
		resp.Resources = append(resp.Resources, rr)
	}
}

func (s *Server) describe(t kmsg.ConfigResourceType, name string) ([]config.Entry, error) {
	img := s.node.Image()
	switch t {
	case kmsg.ConfigResourceTypeTopic:
		if err := meta.ValidateStoredName(name); err != nil {
			return nil, err
		}
		topic := img.Topic(name)
		if topic == nil {
			return nil, apiError(protocol.UnknownTopicOrPartition, "This server does not host this topic-partition.")
		}
		entries := config.DescribeTopic(s.node.Image().EffectiveConfigs(topic), s.config())
		if topic.Mirrored() {
			entries = append(entries, config.MirrorEntry(topic.Mirror.Name))
		}
		return entries, nil
	case kmsg.ConfigResourceTypeBroker:
		if name == "" {
			return config.DescribeClusterDefaults(img.ClusterConfig), nil
		}
		if err := s.isSelf(name); err != nil {
			return nil, err
		}
		return config.DescribeBrokerToClients(s.config()), nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		if err := s.isSelf(name); err != nil {
			return nil, err
		}
		return s.describeLoggers(), nil
	case kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return nil, apiError(protocol.InvalidRequest, "Client metrics subscription name must not be empty")
		}
		return config.DescribeClientMetrics(img.GroupConfig(meta.ClientMetricsKey(name))), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if name == "" {
			return nil, apiError(protocol.InvalidRequest, "Default group resources are not allowed.")
		}
		return config.DescribeGroup(img.GroupConfig(name), s.config()), nil
	}
	return nil, apiError(protocol.InvalidRequest, fmt.Sprintf("Unsupported resource type: %d", t))
}

// isSelf refuses a broker resource that is not this broker.
func (s *Server) isSelf(name string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return apiError(protocol.InvalidRequest, fmt.Sprintf("Broker id must be an integer, but it is: %.100s", name))
	}
	if int32(id) != s.node.Self() {
		return apiError(protocol.InvalidRequest, fmt.Sprintf("Unexpected broker id, expected %d or empty string, but received %d", s.node.Self(), id))
	}
	return nil
}

// describedConfig converts an entry for the response and estimates its encoded size.
func describedConfig(e *config.Entry, synonyms, documentation bool) (kmsg.DescribeConfigsResponseResourceConfig, int) {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value, c.ReadOnly, c.IsSensitive = e.Name, shownValue(e), e.ReadOnly, e.Sensitive
	c.Source, c.IsDefault = kmsg.ConfigSource(e.Source), e.Source == config.SourceDefault
	c.ConfigType = kmsg.ConfigType(e.Type)
	c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	size := 16 + len(e.Name) + len(e.Value)
	if synonyms {
		for i := range e.Synonyms {
			y := &e.Synonyms[i]
			k := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			k.Name, k.Source = y.Name, kmsg.ConfigSource(y.Source)
			if !y.Null && !e.Sensitive {
				k.Value = &y.Value
			}
			c.ConfigSynonyms = append(c.ConfigSynonyms, k)
			size += 8 + len(y.Name) + len(y.Value)
		}
	}
	if documentation {
		c.Documentation = &e.Doc
		size += len(e.Doc)
	}
	return c, size
}
