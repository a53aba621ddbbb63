package migrate

import (
	"context"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
)

// destinationURI returns the libvirt URI that the request names, or else the default one of the destination.
func (k Migration) destinationURI(ctx context.Context, plan MigrationPlan) (string, error) {
	if plan.URI != "" {
		return plan.URI, nil
	}
	return k.URI(ctx, plan.To)
}

// checkURI accepts an empty URI or a plain remote one. virsh runs as root, and URI parameters can name programs to
// run and files to read (https://libvirt.org/uri.html).
func checkURI(uri string) error {
	if uri == "" || isPlainRemoteURI(uri) {
		return nil
	}
	return refuse.BadRequest("invalid destination URI %q; use the form qemu+ssh://HOST/system (or qemu+tls, qemu+tcp) without parameters", uri)
}

func isPlainRemoteURI(uri string) bool {
	parsed, err := url.Parse(uri)
	if err != nil || !isHostNameOrAddress(parsed.Hostname()) {
		return false
	}
	if !slices.Contains([]string{"qemu", "qemu+ssh", "qemu+tls", "qemu+tcp"}, parsed.Scheme) || parsed.Path != "/system" {
		return false
	}

	// libvirt has its own parser, so anything that could be read in two ways is refused.
	ambiguous := strings.ContainsAny(uri, `?#%\`) || strings.Count(uri, "@") > 1
	userLooksLikeOption := strings.HasPrefix(parsed.User.Username(), "-")
	return !ambiguous && !userLooksLikeOption
}

func isHostNameOrAddress(host string) bool {
	if api.CheckHostName(host) == nil {
		return true
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}

// authorizeURI lets only root send a guest to anything but the libvirt of the destination host. Whoever listens there
// receives its memory and state.
func (k Migration) authorizeURI(ctx context.Context, args api.MigrateArgs) error {
	if err := checkURI(args.URI); err != nil {
		return err
	}
	if args.URI == "" || command.ByRoot(ctx) {
		return nil
	}

	// A cluster host without a usable address still has its name.
	defaultURI, err := k.URI(ctx, args.To)
	if err != nil && api.KindOf(err) != api.KindBadRequest {
		return err
	}
	if !leadsTo(args.URI, args.To, defaultURI) {
		return refuse.RootOnly("migrate to %s, which is not the name or peer address of the cluster host %s, "+
			"or has another user or port; omit --uri", args.URI, args.To)
	}
	return nil
}

// leadsTo reports whether a valid URI names a host, either by its name or as the host's default URI does. Another user
// or port could belong to any account there.
func leadsTo(uri, host, defaultURI string) bool {
	given, _ := url.Parse(uri) //nolint:errcheck // the caller has checked it
	known, err := url.Parse(defaultURI)
	if err != nil {
		return false
	}
	namesHost := strings.EqualFold(given.Hostname(), host) || strings.EqualFold(given.Hostname(), known.Hostname())
	if !namesHost {
		return false
	}

	// The user and the port may always be omitted.
	users := []string{""}
	ports := []string{""}
	switch given.Scheme {
	case "qemu+ssh":
		users = append(users, "root", known.User.String())
		ports = append(ports, "22", known.Port())
	case "qemu+tcp":
		ports = append(ports, "16509")
	default: // TLS
		ports = append(ports, "16514")
	}
	return slices.Contains(users, given.User.String()) && slices.Contains(ports, given.Port())
}
