package meta

// WithPolicy returns a copy of the image in which a policy is set, for previews. The policy must have passed Check.
func (i *Image) WithPolicy(name QueueName, policy QueuePolicy) *Image {
	preview := *i
	preview.Policies = i.Policies.with(name, &policy)
	return &preview
}
