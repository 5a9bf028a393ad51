package meta

// Unchanged reports whether the object of a command was the same in this image, in an older one, and in every version
// between them. A repeated command then need not wait for brokers that have the older image. An object that was removed
// and created again counts as changed. The result may be false without a change, as it is for all other commands.
func (i *Image) Unchanged(old *Image, c Command) bool {
	switch c := c.(type) {
	case SetExchange:
		return i.sameExchange(old, c.Name)
	case DeleteExchange:
		return i.sameExchange(old, c.Name)
	case Bind:
		return i.sameBinding(old, c.Source, &c.Binding)
	case Unbind:
		return i.sameBinding(old, c.Source, &c.Binding)
	case SetPolicy:
		p := i.Policies.Get(c.Name)
		return p != nil && p == old.Policies.Get(c.Name)
	case SetVHost:
		return i.HasVHost(c.Name) == old.HasVHost(c.Name) && i.removed <= old.Version
	}
	return false
}

func (i *Image) sameExchange(old *Image, name QueueName) bool {
	x := i.Exchange(name.VHost, name.Name)
	switch {
	case x == nil:
		return old.Exchange(name.VHost, name.Name) == nil && i.removed <= old.Version
	case Predeclared(name.Name):
		return name.VHost == DefaultVHost || i.Unchanged(old, SetVHost{Name: name.VHost})
	}
	return x.created <= old.Version
}

func (i *Image) sameBinding(old *Image, source QueueName, b *Binding) bool {
	// Each command that adds a binding allocates it.
	if stored := i.storedBinding(source, b); stored != nil {
		return stored == old.storedBinding(source, b)
	}

	// The deletion of a queue removes its bindings too, and is not among the removals.
	targetStays := b.Exchange != "" || i.TopicByID(b.Topic) != nil
	return old.storedBinding(source, b) == nil && targetStays && i.removed <= old.Version
}

func (i *Image) storedBinding(source QueueName, b *Binding) *Binding {
	if x := i.exchanges.Get(source); x != nil {
		return x.Bindings.set.Get(b)
	}
	return nil
}
