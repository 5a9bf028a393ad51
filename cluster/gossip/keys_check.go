package gossip

// CheckKeyFile reads a file of gossip keys, and reports whether a broker could start with it.
func CheckKeyFile(file string) error {
	_, err := (&keyring{file: file}).read()
	return err
}
