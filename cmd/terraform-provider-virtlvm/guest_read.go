package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/client"
)

// observed is what the cluster reports about a guest.
type observed struct {
	api.ClusterGuest
	settings  api.GuestSettings
	drives    []api.GuestDrive
	addresses []api.GuestAddress
	// volumes lists those of the cluster when it is first called.
	volumes func() (catalog, error)
}

// findGuest returns the guest with a UUID or, failing that, a name. It returns errGone only if all hosts have answered.
func (c *cluster) findGuest(ctx context.Context, id string) (api.ClusterGuest, error) {
	all, err := c.guests(ctx, id)
	i := slices.IndexFunc(all.Guests, func(g api.ClusterGuest) bool { return g.UUID == id })
	if i < 0 {
		i = slices.IndexFunc(all.Guests, func(g api.ClusterGuest) bool { return g.Name == id })
	}
	switch {
	case i >= 0:
		return all.Guests[i], nil
	case err == nil && len(all.Unreachable) > 0:
		err = unlisted{id, all.Unreachable}
	}
	return api.ClusterGuest{}, cmp.Or(err, errGone)
}

// guests lists at least the guests with a UUID or a name.
func (c *cluster) guests(ctx context.Context, id string) (api.ClusterGuests, error) {
	if !c.survey.isShared() {
		return askAbout(ctx, c, id, host.ClusterGuestsOf)
	}
	return list(ctx, c, &c.survey.guests, host.ClusterGuests)
}

// namesake returns the guest with a name, or the zero value. The daemon refuses a name that an unreachable host may have.
func (c *cluster) namesake(ctx context.Context, name string) (api.ClusterGuest, error) {
	g, err := c.findGuest(ctx, name)
	if _, undecided := errors.AsType[unlisted](err); undecided {
		return g, nil
	}
	return g, unlessGone(err)
}

// lazyCatalog returns a function that lists the volumes once.
func (c *cluster) lazyCatalog(ctx context.Context) func() (catalog, error) {
	return lazy.Values(func() (catalog, error) { return c.catalog(ctx) })
}

// unlisted is the error for a guest that only an unreachable host can have.
type unlisted struct {
	id    string
	hosts []string
}

func (e unlisted) Error() string {
	return fmt.Sprintf("guest %s was not found, but %s did not answer and may have it; start or remove that host",
		e.id, strings.Join(e.hosts, " and "))
}

func (c *cluster) observe(ctx context.Context, id string) (o observed, err error) {
	if o.ClusterGuest, err = c.findGuest(ctx, id); err != nil {
		return o, err
	}
	if o.State == api.Unknown && !o.restarting() {
		return o, fmt.Errorf("the state of guest %s is unknown, because a host does not answer; see 'virtlvm host list'", o.Name)
	}
	if o.settings, err = askAbout(ctx, c, o.Name, host.GuestSettings); err != nil {
		return o, err
	}
	all, err := c.resources(ctx, o.Name)
	i := slices.IndexFunc(all, func(r api.GuestResources) bool { return r.UUID == o.UUID })
	switch {
	case err != nil:
		return o, err
	case i < 0:
		return o, fmt.Errorf("no host describes guest %s; see %s", o.Name, api.Advise("virtlvm guest show %s", o.Name))
	case all[i].Problem != "":
		return o, fmt.Errorf("cannot read the disks of guest %s: %s", o.Name, all[i].Problem)
	}
	o.volumes = c.lazyCatalog(ctx)
	o.drives = slices.Clone(all[i].Drives)
	o.addresses = all[i].Addresses
	if c.survey.isShared() && o.lacksAddresses() { // the agents of other guests may have used up the time of the listing
		o.addresses = c.addressesOf(ctx, o.Name)
	}
	for i, d := range o.drives {
		if d.Size == 0 && d.Device == "disk" && lvName(d.Source) != d.Source { // only its header has the size
			v, err := askAbout(ctx, c, d.Source, host.Volume)
			if o.drives[i].Size = v.VirtualSize; !client.IsAnswer(err) {
				return o, err
			}
		}
	}
	return o, nil
}

// resources describes at least the guests with a name.
func (c *cluster) resources(ctx context.Context, name string) ([]api.GuestResources, error) {
	if !c.survey.isShared() {
		return askAbout(ctx, c, name, host.GuestResources)
	}
	return c.survey.resources.get(ctx, func() ([]api.GuestResources, error) { return askAbout(ctx, c, "", host.GuestResources) })
}

// addressesOf returns none if they cannot be read, because a guest is complete without them.
func (c *cluster) addressesOf(ctx context.Context, name string) []api.GuestAddress {
	addresses, err := askAbout(ctx, c, name, host.GuestAddresses)
	if err != nil {
		log.Printf("[WARN] cannot read the addresses of guest %s: %v", name, err)
	}
	return addresses
}

func (o observed) lacksAddresses() bool {
	return o.running() && len(o.settings.Interfaces) > 0 && len(o.addresses) == 0
}

// restarting reports whether the cluster is going to start the guest by itself.
func (o observed) restarting() bool {
	return o.HA != nil && o.Wanted == "running" && (o.HA.State == "waiting" || o.HA.State == "restarting")
}

func (o observed) running() bool { return o.State != api.GuestShutOff || o.restarting() }

// drive returns the zero value if the guest has no such disk.
func (o observed) drive(target types.String) (d api.GuestDrive) {
	if i := slices.IndexFunc(o.drives, func(d api.GuestDrive) bool { return d.Target == target.ValueString() }); i >= 0 {
		d = o.drives[i]
	}
	return d
}

// driveOf returns the drive of the disk with an ID, or the zero value.
func (o observed) driveOf(id types.String) api.GuestDrive {
	var readOnly api.GuestDrive
	for _, d := range o.drives {
		if !known(id) || d.Disk.ID != id.ValueString() {
			continue
		}
		if !d.Shared {
			return d
		}
		readOnly = d // an outdated copy can be attached beside the disk
	}
	return readOnly
}

// dataDrives returns the disks other than the seed. That of the system is the first.
func (o observed) dataDrives() []api.GuestDrive {
	return slices.DeleteFunc(slices.Clone(o.drives), func(d api.GuestDrive) bool { return d.Device != "disk" && d.Device != "lun" || d.Seed })
}

func (o observed) systemTarget() types.String {
	all := o.dataDrives()
	if i := slices.IndexFunc(all, func(d api.GuestDrive) bool { return slices.Contains(o.settings.Boot, d.Target) }); i > 0 {
		all = all[i:]
	}
	if len(all) == 0 {
		return types.StringNull()
	}
	return types.StringValue(all[0].Target)
}

func (o observed) ownAddresses() []string {
	var macs []string
	for _, i := range o.settings.Interfaces {
		macs = append(macs, i.MAC)
	}
	return api.OwnAddresses(o.addresses, macs)
}

func (guests) read(ctx context.Context, c *cluster, m *guest) error {
	o, err := c.observe(ctx, m.ID.ValueString())
	if err != nil {
		return err
	}
	c.notes.forget("guest " + o.Name)
	if m.Name.IsNull() { // it is being imported
		m.AllowReboot, m.AddressTimeout = types.BoolValue(false), types.Int64Value(defaultAddressTimeout)
		if err := o.importDisks(m); err != nil {
			return err
		}
	}
	if err := o.identifyDisks(m); err != nil {
		return err
	}
	if err := c.readDisks(ctx, o, m); err != nil {
		return err
	}
	m.ID, m.Name, m.Running = types.StringValue(o.UUID), types.StringValue(o.Name), types.BoolValue(o.running())
	m.CPUs, m.Memory = types.Int64Value(int64(o.settings.CPUs)), sizeText(m.Memory, o.settings.Memory, 0)
	m.readRoom(o.settings)
	m.readLimits(o.settings)
	m.Description, m.Protect = text(m.Description, o.settings.Description), types.BoolValue(o.settings.Protected)
	m.Tags, m.HA = setOf(m.Tags, types.StringType, o.settings.Tags), readHA(m.HA, m.policyIn(o))
	m.Placement = readPlacement(m.Placement, o.Rules)
	m.Interfaces = readInterfaces(elements[nic](m.Interfaces), o.settings.Interfaces)
	if now := o.ownAddresses(); len(now) > 0 || m.Addresses.IsNull() { // a guest that is booting has none
		m.Addresses = listOf(types.StringType, now)
	}
	return nil
}

func readHA(prior types.Object, now *api.GuestHA) types.Object {
	attributeTypes := haAttribute().GetType().(types.ObjectType).AttrTypes
	if now == nil {
		return types.ObjectNull(attributeTypes)
	}
	p := fields[restartPolicy](prior)
	return must(types.ObjectValueFrom(context.Background(), attributeTypes, restartPolicy{
		Priority: types.Int64Value(int64(now.Priority)), Hosts: setOf(p.Hosts, types.StringType, now.Hosts),
		MaxRestarts: types.Int64Value(int64(now.MaxRestarts)), Apart: text(p.Apart, now.Apart), Delay: types.Int64Value(now.Delay),
	}))
}
