package auth

// HasShownPassword reports whether a client has authenticated at this broker with its user's current password. Only
// such a client may replace the password without a permission. A token, a certificate, or an old password that is
// still valid during a rotation, must not turn into a lasting credential.
func (g *Guard) HasShownPassword(id Identity) bool {
	if id.proof == nil {
		return false
	}

	g.sessions.mu.Lock()
	defer g.sessions.mu.Unlock()
	shown, ok := id.proof.evidence.(*knownPassword)
	return ok && g.o.Image().User(shown.name)[shown.mechanism] == shown.credential
}
