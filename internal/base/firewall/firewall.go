// Package firewall describes the ports that live migration needs, and the commands that open them.
package firewall

import (
	"fmt"
	"io/fs"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Kind is a program that manages the firewall. It is empty for any other.
type Kind string

// The supported programs.
const (
	Firewalld Kind = "firewalld"
	UFW       Kind = "ufw"
)

// Detect returns the program that is active on the host with the given root file system.
func Detect(root fs.FS) Kind {
	if _, err := fs.Lstat(root, "run/systemd/units/invocation:firewalld.service"); err == nil {
		return Firewalld
	}
	//nolint:errcheck // the file is optional
	if conf, _ := fs.ReadFile(root, "etc/ufw/ufw.conf"); regexp.MustCompile(`(?m)^ENABLED=["']?yes`).Match(conf) {
		return UFW
	}
	return ""
}

// Migration is what libvirt's qemu.conf says about incoming migrations.
type Migration struct {
	// First and Last bound the TCP ports.
	First int `json:"first"`
	Last  int `json:"last"`
	// Host, if set, is the name or address to which sources connect instead of the host's name.
	Host string `json:"host,omitempty"`
}

// ReadMigration reads qemu.conf, which is optional.
func ReadMigration(root fs.FS) Migration {
	conf, _ := fs.ReadFile(root, "etc/libvirt/qemu.conf") //nolint:errcheck // the file is optional
	m := Migration{First: 49152, Last: 49215}
	for _, match := range regexp.MustCompile(`(?m)^\s*migration_(\w+)\s*=\s*["']?([^"'#\s]+)`).FindAllStringSubmatch(string(conf), -1) {
		switch port, err := strconv.Atoi(match[2]); {
		case match[1] == "host":
			m.Host = strings.Trim(match[2], "[]")
		case match[1] == "port_min" && err == nil:
			m.First = port
		case match[1] == "port_max" && err == nil:
			m.Last = port
		}
	}
	return m
}

// Rule admits one source to the migration ports.
type Rule struct {
	Migration
	Source netip.Addr
	Zone   string // of firewalld; by default its default zone
}

// Commands returns the commands that add the rule, now and for later boots. There are none for an unknown kind.
func (r Rule) Commands(kind Kind) [][]string {
	source := r.Source.WithZone("").Unmap()
	switch kind {
	case UFW:
		ports := fmt.Sprintf("%d:%d", r.First, r.Last)
		if r.First == r.Last {
			ports = strconv.Itoa(r.First)
		}
		return [][]string{{"ufw", "allow", "from", source.String(), "to", "any", "port", ports, "proto", "tcp"}}
	case Firewalld:
		family, argv := "ipv6", []string{"firewall-cmd"}
		if source.Is4() {
			family = "ipv4"
		}
		if r.Zone != "" {
			argv = append(argv, "--zone="+r.Zone)
		}
		rule := fmt.Sprintf("rule family=%s source address=%s port port=%d-%d protocol=tcp accept", family, source, r.First, r.Last)
		argv = append(argv, "--add-rich-rule", rule)
		// A reload instead of the first command would drop the administrator's temporary rules.
		return [][]string{argv, append(argv[:len(argv):len(argv)], "--permanent")}
	}
	return nil
}

// Line returns commands as one line for a shell.
func Line(commands ...[]string) string {
	var lines []string
	for _, argv := range commands {
		var words []string
		for _, word := range argv {
			if strings.Contains(word, " ") {
				word = strconv.Quote(word)
			}
			words = append(words, word)
		}
		lines = append(lines, strings.Join(words, " "))
	}
	return strings.Join(lines, " && ")
}
