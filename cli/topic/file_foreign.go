package topic

import "go.yaml.in/yaml/v3"

// checkOwnFormat recognizes the topic files of other tools, and says how to convert them.
func checkOwnFormat(document *yaml.Node) error {
	top, _ := fields(document, "the file") // A malformed file has no fields, and the caller reports it.
	var tool string
	switch topics := top["topics"]; {
	case top["apiVersion"] != nil && top["kind"] != nil:
		tool = "Jikkou or a Kubernetes operator"
	case top["meta"] != nil && top["spec"] != nil:
		tool = "topicctl"
	case top["context"] != nil && top["projects"] != nil:
		tool = "JulieOps"
	case topics != nil && topics.Kind == yaml.MappingNode && isByName(topics), top["services"] != nil:
		tool = "kafka-gitops"
	default:
		return nil
	}
	return errorAt(document, "this looks like a file for %s; apply it with that tool, or convert the existing "+
		"topics with balsa topic export", tool)
}

// isByName reports whether a mapping has a mapping for each name, instead of being a single topic.
func isByName(topics *yaml.Node) bool {
	return len(topics.Content) > 1 && resolved(topics.Content[1]).Kind == yaml.MappingNode
}
