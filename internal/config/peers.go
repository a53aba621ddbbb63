package config

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

func setHosts(c *Config, value any) error {
	const form = `must be a table such as { kvm-b = "ssh://root@kvm-b:22" }`
	table, ok := value.(map[string]any)
	if !ok {
		return errors.New(form)
	}
	hosts := map[string]string{}
	// Sort for a deterministic error.
	for _, name := range slices.Sorted(maps.Keys(table)) {
		url, ok := table[name].(string)
		err := api.CheckHostName(name)
		if err == nil && !ok {
			err = errors.New(form + "; quote a name that contains dots")
		}
		if err == nil {
			url, err = peerAddress(url)
		}
		if err != nil {
			return &elementError{"." + name, err}
		}
		hosts[name] = url
	}
	c.Peers.Hosts = hosts
	return nil
}

// peerAddress converts any spelling of a host's address to one that api.ParseTarget accepts.
func peerAddress(s string) (string, error) {
	if _, err := api.ParseTarget(s); err == nil {
		return s, nil
	}
	ref, err := parse.Host(s)
	if err != nil {
		return "", err
	}
	if ref.ID != 0 || ref.Target == (api.Target{Host: parse.Localhost}) {
		return "", fmt.Errorf("%q is not the address of another host", s)
	}
	return ref.String(), nil
}

// plain matches paths that are safe in ssh options, where spaces, quotes, %, $ and ~ are special.
var plain = regexp.MustCompile(`^/[A-Za-z0-9._/@:+-]*$`)

func plainPath(s string) error {
	if !plain.MatchString(s) {
		return fmt.Errorf("%q must be an absolute path that contains only letters, digits and ._/@:+-", s)
	}
	return nil
}
