package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// addressHelp explains the options of setupFlags for addresses, and several names.
const addressHelp = "Each interface takes one IPv4 and one IPv6 --ip, in their order, which cloud-init sets. Several names make several " +
	"guests, one after the other and with consecutive addresses. If the plan of any is refused, none is made."

func repeatableFlag(name, usage, defaultText string) cli.Flag {
	return &cli.StringSliceFlag{Name: name, Usage: usage + "; can be repeated", DefaultText: defaultText}
}

// The options that readAddressing reads.

func ipFlag() cli.Flag {
	return repeatableFlag("ip", "Give the guest `ADDRESS`, such as 192.0.2.10/24, 2001:db8::10/64 or dhcp", "")
}

func gatewayFlag() cli.Flag {
	return repeatableFlag("gateway", "Route IPv4 or IPv6 through `ADDRESS`", "")
}

func dnsFlag() cli.Flag {
	return repeatableFlag("dns", "Use the name server at `ADDRESS`", "those of the host")
}

// setupFlags are the options that `guest create` and `guest clone` have in common.
func setupFlags(defaultNetwork string) []cli.Flag {
	return []cli.Flag{
		repeatableFlag("network", "Connect to `NETWORK`, a libvirt network, a bridge or none", defaultNetwork),
		ipFlag(),
		gatewayFlag(),
		dnsFlag(),
		repeatableFlag("ssh-key", "Authorize the public keys in `FILE` for the default user", ""),
		valueFlag("user-data", "Pass `FILE` to cloud-init as user-data", ""),
		valueFlag("network-config", "Pass `FILE` to cloud-init as the network configuration", ""),
		tagFlag("Give the guest `TAG`"),
	}
}

// followUpFlags say what happens to a new guest once it is defined.
func followUpFlags() []cli.Flag {
	return []cli.Flag{boolFlag("ha", "Enable automatic restart"), boolFlag("start", "Start the guest on the most suitable host")}
}

// readAddressing reads the addresses of a new guest.
func readAddressing(c *cli.Context) (api.Addressing, error) {
	for _, name := range []string{"ip", "gateway", "dns"} {
		if c.IsSet(name) && len(listOption(c, name)) == 0 { // as from an unset shell variable
			return api.Addressing{}, usageError("--%s must not be empty", name)
		}
	}
	return api.Addressing{IPs: listOption(c, "ip"), Gateways: listOption(c, "gateway"), DNS: listOption(c, "dns")}, nil
}

// readSetup reads setupFlags and followUpFlags.
func readSetup(c *cli.Context, a *api.GuestCreateArgs) (err error) {
	a.Addressing, err = readAddressing(c)
	if err != nil {
		return err
	}
	a.Networks = networkOption(c, "network")
	a.Tags = listOption(c, "tag")
	a.HA = c.Bool("ha")
	a.Start = c.Bool("start")
	return readCloudInit(c, a)
}

// newGuestArguments returns the arguments of the command for one new guest.
type newGuestArguments func(name string, addresses api.Addressing) any

// makeGuests runs a command for each name. first has the addresses of the first guest.
func (p *program) makeGuests(c *cli.Context, kind string, names []string, first api.Addressing, arguments newGuestArguments) error {
	if _, _, err := parse.Addressing(first); err != nil {
		return usageError("%v", err)
	}
	if len(names) == 1 {
		return p.submit(c, kind, arguments(names[0], first))
	}
	if err := checkSeveralNewGuests(c, names); err != nil {
		return err
	}
	addresses := map[string]api.Addressing{names[0]: first}
	for i, name := range names[1:] {
		next, err := parse.NextAddressing(addresses[names[i]])
		if err != nil {
			return usageError("cannot give guest %s the next address: %v", name, err)
		}
		addresses[name] = next
	}

	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return err
	}
	defer done()
	// One at a time, because a clone holds the disks of its source, and each start must see the earlier ones.
	job := guestJob{kind: kind, parallel: 1}
	job.arguments = func(_ *cli.Context, name string) (any, error) { return arguments(name, addresses[name]), nil }
	b := batch{p: p, c: c, job: job, conn: conn, executor: executor}
	b.runs = collect(names, func(name string) *guestRun { return &guestRun{name: name} })
	if c.Bool("plan") || b.isAcceptable() {
		return b.run()
	}
	return b.report()
}

// isAcceptable reports whether no plan is refused. Otherwise it skips the other guests.
func (b batch) isAcceptable() bool {
	requestPlan := b.planner()
	b.each(parallelCommands, func(r *guestRun) error {
		req, err := b.request(r)
		if err != nil {
			return err
		}
		_, err = requestPlan(req)
		return err
	})
	accepted := b.pending()
	if len(accepted) == len(b.runs) {
		return true
	}
	for _, r := range accepted {
		r.skipped = "another guest was refused"
	}
	return false
}

// checkSeveralNewGuests refuses the options that suit only one guest.
func checkSeveralNewGuests(c *cli.Context, names []string) error {
	setsMAC := func(network string) bool { return strings.Contains(strings.ToLower(network), "mac=") }
	switch {
	case len(api.SortedSet(names)) < len(names):
		return misuse(c, "a name is specified twice")
	case slices.ContainsFunc(c.StringSlice("network"), setsMAC):
		return usageError("several guests cannot have the same MAC address; omit mac=, or specify one name")
	case c.Bool("print-xml"), c.Bool("detach"):
		return misuse(c, "--print-xml and --detach take only one name")
	}
	return nil
}
