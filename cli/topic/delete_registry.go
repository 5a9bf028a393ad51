package topic

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// registryRefusals returns the errors with which the brokers would refuse to delete topics that hold the schema
// registry. It omits topics whose settings cannot be read.
func registryRefusals(ctx context.Context, adm operations.Client, topics []string) map[string]error {
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range topics {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			ConfigNames: []string{config.SchemaRegistry},
		})
	}
	response, err := request.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return nil
	}
	reserves := func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Value != nil && config.HoldsRegistry(map[string]string{c.Name: *c.Value})
	}
	refusals := map[string]error{}
	for _, r := range response.Resources {
		if slices.ContainsFunc(r.Configs, reserves) {
			t := meta.Topic{Name: r.ResourceName, Schema: config.SchemaRules{Registry: true}}
			refusals[t.Name] = t.CheckDeletion()
		}
	}
	if len(refusals) > 0 {
		if status, err := adm.API().RegistryStatus(ctx); err == nil && status.State == api.RegistryMirrored {
			delete(refusals, status.Topic) // A mirror's copy may be deleted.
		}
	}
	return refusals
}
