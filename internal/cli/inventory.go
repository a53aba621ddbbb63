package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) inventoryCommand() *cli.Command {
	return spec{
		name:    "inventory",
		summary: "Print the guests as an Ansible inventory",
		text: "Ansible runs this through /usr/share/virtlvm/ansible/inventory. The groups are `virtlvm_guests`, `virtlvm_running`, and " +
			"`tag_TAG` with an underscore for each character other than a letter or digit.",
		example: "virtlvm inventory",
		run: func(c *cli.Context, _ []string) error {
			all, err := ask(c, slow, func(d *client.Client, ctx context.Context) (map[string]any, error) {
				guests, err := d.ClusterGuests(ctx)
				if err != nil {
					return nil, err
				}
				resources, err := d.GuestResources(ctx, "")
				return inventory(guests, resources, c.App.ErrWriter), err
			})
			if err != nil {
				return err
			}
			return json.NewEncoder(p.out).Encode(all)
		},
	}.command()
}

// inventoryHost are the variables of a guest.
type inventoryHost struct {
	Address   string   `json:"ansible_host,omitempty"`
	Addresses []string `json:"virtlvm_addresses"`
	Host      string   `json:"virtlvm_host"`
	State     string   `json:"virtlvm_state"`
	Tags      []string `json:"virtlvm_tags"`
	UUID      string   `json:"virtlvm_uuid"`
}

var notInGroupName = regexp.MustCompile(`[^\pL\pN_]`)

// inventory returns the document of an inventory script, and writes what it lacks to warnings.
func inventory(cluster api.ClusterGuests, resources []api.GuestResources, warnings io.Writer) map[string]any {
	if len(cluster.Unreachable) > 0 {
		_, _ = fmt.Fprintf(warnings, "virtlvm: warning: cannot list the guests of %s\n", strings.Join(cluster.Unreachable, ", "))
	}
	addresses, hosts, groups := map[string][]string{}, map[string]inventoryHost{}, map[string][]string{"virtlvm_guests": {}}
	for _, r := range resources {
		addresses[r.UUID] = api.OwnAddresses(r.Addresses, r.MACs)
	}
	for _, g := range cluster.Guests {
		if strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			continue
		}
		if _, taken := hosts[g.Name]; taken || strings.Contains(g.Name, "{") { // Ansible would evaluate a template
			_, _ = fmt.Fprintf(warnings, "virtlvm: warning: omitted guest %q, whose name is not unique or has a brace; rename it\n", g.Name)
			continue
		}
		hosts[g.Name] = inventoryHost{
			Address: cmp.Or(addresses[g.UUID]...), Addresses: append([]string{}, addresses[g.UUID]...),
			Host: g.Host, State: g.State, Tags: append([]string{}, g.Tags...), UUID: g.UUID,
		}
		names := append(collect(g.Tags, func(tag string) string { return "tag_" + notInGroupName.ReplaceAllString(tag, "_") }), "virtlvm_guests")
		if g.State == "running" {
			names = append(names, "virtlvm_running")
		}
		for _, name := range api.SortedSet(names) {
			groups[name] = append(groups[name], g.Name)
		}
	}
	doc := map[string]any{"_meta": map[string]any{"hostvars": hosts}}
	for name, members := range groups {
		doc[name] = map[string]any{"hosts": members}
	}
	return doc
}
