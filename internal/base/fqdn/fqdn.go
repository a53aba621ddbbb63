// Package fqdn finds the fully qualified name of this host.
package fqdn

import (
	"context"
	"net"
	"os"
	"strings"
	"time"
)

// Local returns the kernel's host name, qualified through the resolver if necessary and possible. libvirt does the same.
func Local(ctx context.Context) string {
	name, _ := os.Hostname() //nolint:errcheck // Linux always has one
	if strings.Contains(name, ".") {
		return name
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	//nolint:errcheck // the short name then applies
	if canonical, _ := net.DefaultResolver.LookupCNAME(ctx, name); canonical != "" && !strings.HasPrefix(canonical, "localhost") {
		return strings.TrimSuffix(canonical, ".")
	}
	return name
}
