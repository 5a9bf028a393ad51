package cli

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
)

// secureDev makes the certificates, the user and the configurations of clients for the brokers of dev, and returns their folder. The authority and the
// user of an earlier run stay.
func secureDev(dataDir string, brokers int) (string, error) {
	dir := filepath.Join(dataDir, "secure")
	w := certRequest{hosts: []string{"localhost"}, days: certificateDays, force: true}
	for i := range brokers {
		w.brokers = append(w.brokers, "127.0.0.1:"+strconv.Itoa(9092+i))
	}
	_, err := w.create(dir)
	return dir, err
}

// printClientFiles names the configurations to copy, and says how a browser gets in. http is the address of an HTTP port.
func printClientFiles(w io.Writer, dir, http string) {
	fmt.Fprintf(w, "\nConnections are encrypted, and clients log in. Configurations for the user %s, to copy:\n", firstUser)
	for _, t := range clientTemplates {
		fmt.Fprintf(w, "  %-*s  %s\n", len(dir)+len("/client-librdkafka.conf"), filepath.Join(dir, t.name), t.about)
	}
	fmt.Fprintf(w, "\nThe console and the manual are at https://%s/. The password of %s is in %s.\n", http, firstUser, filepath.Join(dir, adminPasswordFile))
}

// portIsFree says whether nobody listens on an address.
func portIsFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}
