package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

const networkHelp = "NETWORK is a libvirt network or a bridge, followed by any of `,vlan=ID`, `,trunk=ID:ID-ID`, `,portgroup=NAME`, " +
	"`,model=MODEL`, `,mac=ADDRESS`, `,link=down` and `,limit=SIZE`, in bytes per second for each direction. " +
	"A VLAN or port group is refused unless every host would apply it."

func (p *program) guestSetCommand() *cli.Command {
	job := guestJob{kind: api.KindGuestSet, parallel: parallelCommands, addsTags: true, trustsNames: true, configure: configureSet}
	job.question = func(_ *cli.Context, guests string) string { return "Change " + guests + "?" }
	job.selected = func(c *cli.Context, guests []api.ClusterGuest) error {
		return cmp.Or(checkTagBesidePattern(c, guests), checkSharedMAC(c, guests), checkSharedAddress(c, guests))
	}
	return p.forGuests(spec{
		name:    "guest set",
		summary: "Change the CPUs, memory, interfaces and other settings of guests",
		text: "Changes the definition on all hosts, and leaves the rest of it alone. Limits, interfaces, tags and the description " +
			"also change in the running guest, and it gets more CPUs and memory as far as it has room. The rest is pending until " +
			"`virtlvm guest reboot`; `virtlvm guest show` lists it. A repeated command changes nothing.\n\n" +
			"After names, --tag is the same as --add-tag. Without a GUEST, it selects the guests; with a pattern, it is refused. " +
			asksUnlessNamed + "\n\n" +
			networkHelp + " With --network, what you omit is kept; remove a tag with `,vlan=none`, and a limit with `,limit=none`. " +
			"INTERFACE is a MAC address or a network.\n\n" +
			"--hosts, --apart and --together are the placement rules of a registered guest, and an empty value removes one. They move " +
			"no guest; `virtlvm cluster balance` does. A group gives way if a guest would otherwise stay down.\n\n" +
			"--ssh-key, --user-data and --network-config replace that part of the cloud-init seed, and an empty value removes it. " +
			"--ip replaces all addresses, as in `virtlvm guest create`; the gateways and name servers stay as far as they still apply. " +
			"Without --user-data, the guest keeps its instance ID: " + api.SeedUpdateEffect + ". " +
			"With --user-data, the command asks first in a terminal, because " + api.SeedEffect + ".\n\n" +
			"--update-boot-keys needs a stopped guest, and `virt-fw-vars`. It keeps a copy of the UEFI variables; the result says how to " +
			"return to it. If the guest has a TPM, it asks first in a terminal, because BitLocker then wants its recovery key.",
		example: "virtlvm guest set web1 --memory 8G --cpus 4 --network br0,vlan=42",
		flags: backgroundFlags(
			&cli.IntFlag{Name: "cpus", Aliases: []string{"vcpus"}, Usage: "Number `N` of virtual CPUs", DefaultText: "unchanged"},
			valueFlag("memory", "`SIZE` of the memory, in MiB or with a unit", ""),
			maxCPUsFlag("unchanged"),
			maxMemoryFlag("unchanged"),
			diskLimitFlag(),
			cpuWeightFlag(),
			valueFlag("cpu", "CPU `MODEL`, best, host-model or host-passthrough, then any of ,+FEATURE and ,-FEATURE", ""),
			&cli.StringSliceFlag{Name: "boot", Usage: "Boot from the `DEVICES` in this order: disk, cdrom, network, a target or a MAC address"},
			valueFlag("description", "`TEXT` that describes the guest; empty to remove it", ""),
			tagListFlag("tag", "Add `TAG` to GUEST; without a GUEST, select the guests that have all the tags; can be repeated"),
			tagListFlag("add-tag", "Add `TAG`; can be repeated"),
			&cli.StringSliceFlag{Name: "remove-tag", Aliases: []string{"untag"}, Usage: "Remove `TAG`; can be repeated"},
			&cli.StringSliceFlag{Name: "network", Usage: "Connect an existing interface to `NETWORK`"},
			valueFlag("interface", "The `INTERFACE` that --network changes", "the only one"),
			&cli.StringSliceFlag{Name: "add-network", Usage: "Add an interface on `NETWORK`, unless there is one; can be repeated"},
			&cli.StringSliceFlag{Name: "remove-network", Usage: "Remove `INTERFACE`; can be repeated"},
			&cli.StringSliceFlag{Name: "ssh-key", Usage: "Give cloud-init the public keys in `FILE`; can be repeated"},
			&cli.StringSliceFlag{Name: "ip", Usage: "Give the guest `ADDRESS`, such as 192.0.2.10/24 or dhcp; can be repeated"},
			&cli.StringSliceFlag{Name: "gateway", Usage: "Route IPv4 or IPv6 through `ADDRESS`; empty to remove the gateways"},
			&cli.StringSliceFlag{Name: "dns", Usage: "Use the name server at `ADDRESS`; can be repeated; empty for the default"},
			valueFlag("user-data", "Pass `FILE` to cloud-init as user-data", ""),
			valueFlag("network-config", "Pass `FILE` to cloud-init as the network configuration", ""),
			valueFlag("hosts", "Run the guest only on the hosts in the comma-separated `LIST`", ""),
			valueFlag("apart", "Keep the guest on another host than the other members of `GROUP`", ""),
			valueFlag("together", "Keep the guest on the same host as the other members of `GROUP`", ""),
			boolFlag("add-cdrom", "Add a CD drive, unless there is an empty one besides that of a new guest"),
			boolFlag("tune-disks", "Give the disks the settings of a new guest, as far as they have none"),
			boolFlag("update-boot-keys", "Add Microsoft's Secure Boot certificates of 2023"),
			boolFlag("panic-device", "Let the guest report a crash of its operating system; =false removes the device"),
			boolFlag("freeze", "Let backups and snapshots freeze the file systems, as they do by default; =false turns that off"),
			boolFlag("protect", "Refuse to delete the guest, and to delete, erase or shrink its volumes"),
			boolFlag("unprotect", "Turn that protection off"),
		),
	}, job)
}

func configureSet(c *cli.Context, job *guestJob) error {
	shared, err := readSettings(c)
	job.asksAboutLosses = shared.UpdateBootKeys || shared.UserData != nil
	job.arguments = func(_ *cli.Context, guest string) (any, error) {
		a := shared
		a.Guest = guest
		return a, nil
	}
	return err
}

// checkTagBesidePattern refuses --tag with a pattern. In other commands it narrows the pattern, but here it would tag all of its guests.
func checkTagBesidePattern(c *cli.Context, guests []api.ClusterGuest) error {
	for _, argument := range c.Args().Slice() {
		isName := slices.ContainsFunc(guests, func(g api.ClusterGuest) bool { return g.Name == argument })
		if c.IsSet("tag") && isPattern(argument) && !isName {
			return usageError("--tag with the pattern %s could select guests or tag them; "+
				"add a tag with --add-tag, or select by the tag without the pattern", argument)
		}
	}
	return nil
}

// checkSharedMAC refuses to give several guests the same MAC address.
func checkSharedMAC(c *cli.Context, guests []api.ClusterGuest) error {
	networks := slices.Concat(networkOption(c, "network"), networkOption(c, "add-network"))
	hasMAC := slices.ContainsFunc(networks, func(network string) bool { return strings.Contains(strings.ToLower(network), "mac=") })
	if hasMAC && len(guests) > 1 {
		return usageError("cannot give %d guests the same MAC address; set it for one guest at a time", len(guests))
	}
	return nil
}

// checkSharedAddress refuses to give several guests the same static address.
func checkSharedAddress(c *cli.Context, guests []api.ClusterGuest) error {
	isStatic := func(address string) bool { return !strings.EqualFold(address, parse.DHCP) }
	if slices.ContainsFunc(listOption(c, "ip"), isStatic) && len(guests) > 1 {
		return usageError("cannot give %d guests the same IP address; set it for one guest at a time", len(guests))
	}
	return nil
}

func readSettings(c *cli.Context) (a api.GuestSetArgs, err error) {
	networks := networkOption(c, "network")
	a = api.GuestSetArgs{
		CPU: c.String("cpu"), Boot: listOption(c, "boot"), Network: cmp.Or(networks...), Interface: c.String("interface"),
		AddNetworks: networkOption(c, "add-network"), RemoveNetworks: networkOption(c, "remove-network"),
		AddCDROM: c.Bool("add-cdrom"), TuneDisks: c.Bool("tune-disks"), UpdateBootKeys: c.Bool("update-boot-keys"),
	}
	a.AddTags = listOption(c, "add-tag")
	if c.NArg() > 0 {
		a.AddTags = append(a.AddTags, listOption(c, "tag")...)
	}
	a.RemoveTags = listOption(c, "remove-tag")
	switch {
	case len(networks) > 1:
		return a, misuse(c, "--network changes one interface; use --add-network for others")
	case c.IsSet("protect") && c.IsSet("unprotect"):
		return a, misuse(c, "--protect and --unprotect cannot be used together")
	case c.IsSet("protect") || c.Bool("unprotect"):
		a.Protect = new(c.Bool("protect"))
	}
	if c.IsSet("panic-device") {
		a.PanicDevice = new(c.Bool("panic-device"))
	}
	if c.IsSet("freeze") {
		a.Freeze = new(c.Bool("freeze"))
	}
	if c.IsSet("description") {
		a.Description = new(c.String("description"))
	}
	a.Apart = optionalGroup(c, "apart")
	a.Together = optionalGroup(c, "together")
	if a.Hosts, err = optionalHosts(c, "hosts"); err != nil {
		return a, err
	}
	if a.SeedChange, err = readSeedChange(c); err != nil {
		return a, err
	}
	if a.LimitChange, err = readLimits(c); err != nil {
		return a, err
	}
	var hardware api.GuestCreateArgs
	if err := readHardware(c, &hardware); err != nil {
		return a, err
	}
	a.CPUs, a.Memory = hardware.CPUs, hardware.Memory
	a.MaxCPUs = hardware.MaxCPUs
	a.MaxMemory = hardware.MaxMemory
	return a, nil
}

func readSeedChange(c *cli.Context) (change api.SeedChange, err error) {
	if c.IsSet("ssh-key") {
		change.SSHKeys = &[]string{}
	}
	for _, file := range c.StringSlice("ssh-key") {
		if file == "" {
			continue
		}
		keys, err := readPublicKeys(c, file)
		if err != nil {
			return change, err
		}
		*change.SSHKeys = append(*change.SSHKeys, keys...)
	}
	change.AddressChange = api.AddressChange{IPs: optionalList(c, "ip"), Gateways: optionalList(c, "gateway"), DNS: optionalList(c, "dns")}
	if change.UserData, err = optionalText(c, "user-data"); err != nil {
		return change, err
	}
	change.NetworkConfig, err = optionalText(c, "network-config")
	return change, err
}

// optionalList is listOption for an option that can be omitted, which gives nil, or empty.
func optionalList(c *cli.Context, option string) *[]string {
	if !c.IsSet(option) {
		return nil
	}
	return new(append([]string{}, listOption(c, option)...))
}

// optionalText is readText for an option that can be omitted, which gives nil, or empty.
func optionalText(c *cli.Context, option string) (*string, error) {
	if !c.IsSet(option) {
		return nil, nil
	}
	if c.String(option) == "" {
		return new(""), nil
	}
	text, err := readText(c, option, c.String(option))
	return &text, err
}

// networkOption returns the networks of an option. A comma separates two networks, unless KEY=VALUE follows it.
func networkOption(c *cli.Context, name string) (all []string) {
	for _, part := range c.StringSlice(name) {
		if key, _, isOption := strings.Cut(part, "="); isOption && key != "bridge" && key != "network" && len(all) > 0 {
			all[len(all)-1] += "," + part
		} else {
			all = append(all, part)
		}
	}
	return all
}

func (p *program) settings(s api.GuestSettings) {
	if s.Description != "" {
		p.field("description", cell(s.Description))
	}
	if len(s.Tags) > 0 {
		p.field("tags", cell(strings.Join(s.Tags, ", ")))
	}
	p.sizeFields(s)
	p.field("boot", strings.Join(s.Boot, ", "))
	for _, i := range s.Interfaces {
		p.field("interface", cell(i.MAC+" on "+i.String()))
	}
	for _, a := range s.Addresses {
		text := a.Summary() + " on " + a.MAC
		if !slices.ContainsFunc(s.Interfaces, func(i api.GuestInterface) bool { return i.MAC == a.MAC }) {
			text += ", which the guest no longer has; set the address again with --ip"
		}
		p.field("cloud-init", cell(text))
	}
	p.limits(s)
	if s.Protected {
		p.field("deletion", "refused, because it is protected")
	}
	if s.NoFreeze {
		p.field("freezing", "off")
	}
	for _, change := range s.Pending {
		p.field("pending", cell(change))
	}
}
