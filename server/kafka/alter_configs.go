package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

func handleAlterConfigs(s *Server, r *requestContext, req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	changes := make([]admin.SettingsChange, len(req.Resources))
	for i, a := range req.Resources {
		changes[i] = admin.SettingsChange{Kind: a.ResourceType, Name: detach(a.ResourceName), ReplaceAll: true}
		for _, c := range a.Configs {
			value := renaming{space: r.space}.setting(a.ResourceType, c.Name, c.Value)
			changes[i].Edits = append(changes[i].Edits, settingEdit(c.Name, kmsg.IncrementalAlterConfigOpSet, value))
		}
	}

	for i, err := range s.changeSettings(r, r.admin(req.Key(), req.ValidateOnly, nil), changes) {
		result := kmsg.NewAlterConfigsResponseResource()
		result.ResourceType, result.ResourceName = changes[i].Kind, changes[i].Name
		result.ErrorCode, result.ErrorMessage = s.changeError(err)
		resp.Resources = append(resp.Resources, result)
	}
}

func handleIncrementalAlterConfigs(
	s *Server, r *requestContext, req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse,
) {
	changes := make([]admin.SettingsChange, len(req.Resources))
	for i, a := range req.Resources {
		changes[i] = admin.SettingsChange{Kind: a.ResourceType, Name: detach(a.ResourceName)}
		for _, c := range a.Configs {
			value := renaming{space: r.space}.setting(a.ResourceType, c.Name, c.Value)
			changes[i].Edits = append(changes[i].Edits, settingEdit(c.Name, c.Op, value))
		}
	}

	for i, err := range s.changeSettings(r, r.admin(req.Key(), req.ValidateOnly, nil), changes) {
		result := kmsg.NewIncrementalAlterConfigsResponseResource()
		result.ResourceType, result.ResourceName = changes[i].Kind, changes[i].Name
		result.ErrorCode, result.ErrorMessage = s.changeError(err)
		resp.Resources = append(resp.Resources, result)
	}
}

// settingEdit copies an edit out of the request.
func settingEdit(name string, op kmsg.IncrementalAlterConfigOp, value *string) admin.SettingEdit {
	e := admin.SettingEdit{Name: detach(name), Op: op}
	if value != nil {
		e.Value = new(detach(*value))
	}
	return e
}

type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

// changeSettings makes the changes in order, and returns an error for each.
func (s *Server) changeSettings(r *requestContext, as *gateway.Admin, changes []admin.SettingsChange) []error {
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	twice := duplicates(changes, func(c admin.SettingsChange) resource { return resource{c.Kind, c.Name} })
	topicsOfGroup := func(group string) ([]string, error) { return s.topicsOfShareGroup(r, group) }

	errs := make([]error, len(changes))
	for i, c := range changes {
		change := gateway.SettingsChange{SettingsChange: c, TopicsOfGroup: topicsOfGroup}
		isLogger := c.Kind == kmsg.ConfigResourceTypeBrokerLogger
		switch {
		case twice[resource{c.Kind, c.Name}]:
			change.Malformed = apiError(protocol.InvalidRequest, "Each resource must appear at most once.")
		case isLogger:
			change.Malformed = s.checkLoggers(c)
		}

		if isLogger {
			errs[i] = as.ChangeLogLevels(ctx, change, func() { s.setLoggers(c.Edits) })
		} else {
			errs[i] = as.ChangeSettings(ctx, change)
		}
	}
	return errs
}
