package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// resolveHost returns the name by which the cluster knows a host. An unknown name is left for the daemon to judge.
func resolveHost(c *cli.Context, text string) (string, error) {
	ref, err := parse.Host(text)
	if err != nil {
		return "", usageError("%v", err)
	}
	if ref.Socket != "" {
		return "", usageError("invalid host %q; specify a name from `virtlvm host list`", text)
	}
	return askCluster(c, func(d *client.Client, ctx context.Context) (string, error) { return memberName(ctx, d, ref) })
}

// checkHostOption refuses an option that names no host of the cluster. It is for a host that the daemon may never get to judge.
func checkHostOption(c *cli.Context, option string) error {
	host := c.String(option)
	if host == "" {
		return nil
	}
	peers, err := askCluster(c, (*client.Client).Peers)
	if err != nil || slices.ContainsFunc(peerMembers(peers), func(m parse.Member) bool { return m.Name == host }) {
		return err
	}
	hosts, err := askCluster(c, (*client.Client).Hosts)
	names := collect(hosts, func(h api.Host) string { return h.Name })
	if err != nil || slices.Contains(names, host) {
		return err
	}
	return notFound("--%s: unknown host %q; known hosts: %s", option, host, cmp.Or(list(names), "none"))
}

// memberName ignores failed requests: the name may be correct as it is, and the next request reports the failure.
func memberName(ctx context.Context, d *client.Client, ref parse.HostRef) (string, error) {
	peers, _ := d.Peers(ctx) //nolint:errcheck // the next request reports it
	members := peerMembers(peers)
	if !slices.Contains(ref.Match(members), ref.Host) {
		//nolint:errcheck // the next request reports it
		hosts, _ := d.Hosts(ctx) // slower, but includes IDs and hosts that are down
		members = append(members, collect(hosts, func(h api.Host) parse.Member { return parse.Member{Name: h.Name, ID: h.HostID} })...)
	}
	names := ref.Match(members)
	if len(names) > 1 {
		return "", usageError("host %q is ambiguous; specify %s", ref.Host, strings.Join(names, " or "))
	}
	return cmp.Or(optional(names), ref.Host), nil
}

func peerMembers(peers api.Peers) []parse.Member {
	return append(collect(peers.Peers, func(p api.Peer) parse.Member {
		target, _ := api.ParseTarget(p.URL) //nolint:errcheck // without an address, the name still matches
		return parse.Member{Name: p.Name, Address: target.Host}
	}), parse.Member{Name: peers.Host, Address: parse.Localhost})
}

// localMemberName is memberName on the local daemon, regardless of --host.
func localMemberName(c *cli.Context, ref parse.HostRef) (string, error) {
	local := localClient(c)
	defer local.Close()
	return limited(c, quick, func(ctx context.Context) (string, error) { return memberName(ctx, local, ref) })
}

// resolveHostOption rewrites --host to a member's name or an address for api.ParseTarget. It never drops a
// domain, user or port, because --host can select a host of another cluster.
func resolveHostOption(c *cli.Context) error {
	text := c.String("host")
	if text == "" {
		return nil
	}
	if hosts := client.SplitHosts(text); len(hosts) > 1 && text == os.Getenv(hostVariable) {
		return selectHost(c, hosts)
	}
	ref, err := parse.Host(text)
	switch {
	case err != nil:
		return usageError("--host: %v", err)
	case ref.URI != "" && ref.Target == api.Target{Host: parse.Localhost}:
		return c.Set("host", "")
	case ref.Target != api.Target{Host: ref.Host}, strings.HasPrefix(text, "ssh://"), strings.Contains(ref.Host, ":"):
		return c.Set("host", ref.String())
	case ref.ID == 0 && ref.Host == strings.ToLower(ref.Host):
		return c.Set("host", ref.Host)
	}
	name, err := localMemberName(c, ref)
	switch {
	case ref.ID > 0 && err != nil:
		return err
	case ref.ID == 0 && !strings.EqualFold(name, ref.Host):
		name = ref.Host
	}
	return c.Set("host", name)
}

// selectHost sets --host to the first of several that answers.
func selectHost(c *cli.Context, hosts []string) error {
	cluster, err := client.NewCluster(hosts, "")
	if err != nil {
		return usageError("%s: %v", hostVariable, err)
	}
	defer cluster.Close()
	cluster.Timeout = quick
	name, err := client.Ask(c.Context, cluster, func(h client.Host, ctx context.Context) (string, error) {
		_, err := h.Version(ctx)
		return h.Name, err
	})
	if err != nil {
		return api.WrapError(api.KindOf(err), strings.ReplaceAll(err.Error(), "\n", "; "), err)
	}
	return c.Set("host", name)
}

// suggestHost extends the error of an unreachable --host with the name of a member that resembles it.
func suggestHost(c *cli.Context, failure error) error {
	ref, err := parse.Host(c.String("host"))
	if err != nil || api.KindOf(failure) != api.KindUnreachable {
		return failure
	}
	if name, err := localMemberName(c, ref); err == nil && name != ref.Host {
		return fmt.Errorf("%w; to select the member of this cluster, use --host %s", failure, name)
	}
	return failure
}
