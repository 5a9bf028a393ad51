package management

import (
	"net/http"
	"slices"
)

// featureFlags lists the RabbitMQ feature flags whose features Balsa has. Some clients check them at startup.
var featureFlags = []struct{ name, description string }{
	{"implicit_default_bindings", "Every queue is bound to the default exchange by its name"},
	{"quorum_queue", "Queues of the type quorum"},
	{"stream_queue", "Queues of the type stream"},
	{"user_limits", "Limits on the connections and channels of a user"},
	{"virtual_host_metadata", "Descriptions and tags of virtual hosts"},
}

func listFeatureFlags(*http.Request) (any, error) {
	var list []object
	for _, f := range featureFlags {
		list = append(list, object{
			"name": f.name, "desc": f.description, "doc_url": "", "state": "enabled", "stability": "required", "provided_by": "rabbit",
		})
	}
	return list, nil
}

// enableFeatureFlag changes nothing: every flag that exists is enabled.
func enableFeatureFlag(r *http.Request) (any, error) {
	if !slices.ContainsFunc(featureFlags, func(f struct{ name, description string }) bool { return f.name == pathValue(r, "name") }) {
		return nil, badRequest("unsupported")
	}
	return noBody, nil
}

func deprecatedFeature(name, phase, description string) object {
	return object{"name": name, "deprecation_phase": phase, "desc": description, "doc_url": "", "provided_by": "rabbit"}
}

// listDeprecatedFeatures reports Balsa's support for the features that RabbitMQ has deprecated.
func listDeprecatedFeatures(*http.Request) (any, error) {
	return []object{
		deprecatedFeature("classic_queue_mirroring", "removed", "Queues are replicated without ha-mode policies"),
		deprecatedFeature("global_qos", "permitted_by_default", "A prefetch count that the consumers of a channel share"),
		transientQueues(),
	}, nil
}

func transientQueues() object {
	return deprecatedFeature("transient_nonexcl_queues", "permitted_by_default", "Queues that are neither durable nor exclusive")
}

// listDeprecatedFeaturesUsed lists the deprecated features whose use is visible in the metadata.
func (a *handlers) listDeprecatedFeaturesUsed(*http.Request) (any, error) {
	for t := range a.Node.Image().Queues() {
		if !t.Queue.Durable && !t.Queue.Exclusive {
			return []object{transientQueues()}, nil
		}
	}
	return []object{}, nil
}
