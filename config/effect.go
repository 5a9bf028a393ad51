package config

// NoEffect reports whether the setting is accepted for compatibility with Kafka, but changes nothing in Balsa.
func (s *Setting) NoEffect() bool { return s.unused || s.inert }
