package set

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

func (k guestSet) place(ctx context.Context, args api.GuestSetArgs) (string, error) {
	host, err := k.Lookup().Once().Place(ctx, args.Guest)
	if err != nil {
		return "", err
	}
	return host, k.checkKeepsInstance(ctx, host, request(args))
}

// checkKeepsInstance refuses to have new keys or addresses written by a host that would make the guest repeat its first boot for them.
func (k guestSet) checkKeepsInstance(ctx context.Context, host string, args request) error {
	isRemote := host != "" && host != k.Host
	if !isRemote || !args.changes(domainedit.InSeed) || args.UserData != nil {
		return nil
	}
	isCurrent, err := api.CallFeature.Do(ctx, k.Peers, host, api.FeatureHostFailures)
	if err != nil || isCurrent {
		return err
	}
	return refusal(args.Guest, refuse.Unsupported("%s has an earlier release, with which the guest would repeat its whole user-data; "+
		"upgrade virtlvm there, or migrate the guest", host))
}

// plan runs a second time under the lock.
func (k guestSet) plan(ctx context.Context, arguments api.GuestSetArgs) (command.Plan, error) {
	args := request(arguments)
	if args.isEmpty() {
		return command.Plan{}, refuse.BadRequest("no setting of guest %s is specified", args.Guest)
	}
	guest, err := k.Lookup().Once().Resolve(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	plan := setPlan{Guest: guest.Name, UUID: guest.UUID, Provisional: true}
	err = k.planSettings(ctx, &plan, guest, args)
	if err != nil && command.IsReplan(ctx) { // the result of the command names the guest
		return command.Plan{}, err
	}
	if err != nil {
		return command.Plan{}, refusal(args.Guest, err)
	}
	k.warnOfUnprotected(ctx, plan)
	stop := command.RequiredStop{Guest: plan.mustStop}
	return command.Plan{Targets: k.targetsOf(ctx, plan, args), Guests: rowsOf(plan), Notes: plan.notes, Stop: stop, Record: plan}, nil
}

func (k guestSet) planSettings(ctx context.Context, plan *setPlan, guest lookup.Guest, args request) error {
	if args.changes(domainedit.InDefinition) {
		if err := k.planEdit(ctx, plan, guest, args); err != nil {
			return err
		}
	}
	if err := k.planSeed(ctx, plan, guest, args); err != nil {
		return err
	}
	if args.changes(domainedit.InVariables) {
		if err := k.planBootKeys(ctx, plan, guest); err != nil {
			return err
		}
	}
	if args.changes(domainedit.InRules) {
		if err := k.planRules(ctx, plan, args.RuleChange); err != nil {
			return err
		}
	}
	return k.planRecorded(ctx, plan, guest, args)
}

func (k guestSet) planSeed(ctx context.Context, plan *setPlan, guest lookup.Guest, args request) error {
	if args.changes(domainedit.InSeed) {
		return k.planReseed(ctx, plan, guest, args.SeedChange)
	}
	return k.followInterfaces(ctx, plan, guest)
}

func (k guestSet) planRules(ctx context.Context, plan *setPlan, change api.RuleChange) error {
	planned, err := rules.Prepare(ctx, k.Deps, plan.UUID, plan.Guest, change)
	if err != nil || planned == nil {
		return err
	}
	plan.Rules = planned
	plan.Changes = append(plan.Changes, planned.Changes()...)
	return nil
}

func (k guestSet) targetsOf(ctx context.Context, plan setPlan, args request) []command.Target {
	guest := command.GuestTarget(plan.UUID, plan.Guest)
	if plan.Live != nil && k.limitsCopiedGuest(ctx, plan) {
		guest = command.GuestTarget("limits of "+plan.UUID, plan.Guest)
	}
	guest.Queued = !args.changes(domainedit.InSeed) && plan.Seed == nil // whether the seed is a target depends on the commands ahead
	if plan.Seed == nil {
		return []command.Target{guest}
	}
	return []command.Target{guest, plan.Seed.Volume}
}

func rowsOf(plan setPlan) []api.PlannedGuest {
	if len(plan.Changes) == 0 {
		return []api.PlannedGuest{{Guest: plan.Guest, Reason: "its definition already has these settings"}}
	}
	var rows []api.PlannedGuest
	for _, change := range plan.Changes {
		rows = append(rows, api.PlannedGuest{Guest: plan.Guest, Reason: change})
	}
	return rows
}

// editable returns this host's definition of a guest, if it is the current one and can change now.
func (k guestSet) editable(ctx context.Context, guest lookup.Guest, plan setPlan) (definition.Current, error) {
	if err := guest.CheckCurrent(); err != nil {
		return definition.Current{}, err
	}
	if err := guest.CheckNotSaved(); err != nil && !plan.OnlyTags {
		return definition.Current{}, err
	}
	if err := k.checkJobs(ctx, plan); err != nil && guest.Running() {
		return definition.Current{}, err
	}

	dom, err := k.Local().Definition(guest.Name, guest.UUID)
	if err != nil {
		return definition.Current{}, err
	}
	if dom == nil {
		return definition.Current{}, refuse.InUse("it is not defined on %s; register it, or define it there", k.Host)
	}
	xml, err := k.Lookup().Document(dom.Name)
	if err != nil {
		return definition.Current{}, err
	}
	return definition.Current{Domain: dom, XML: xml}, nil
}

// planEdit plans the changes of the definition and of the running guest.
func (k guestSet) planEdit(ctx context.Context, plan *setPlan, guest lookup.Guest, args request) error {
	if err := checkValues(args); err != nil {
		return err
	}
	plan.OnlyTags = !args.conflictsWithSavedImage()
	plan.OnlyLimits = args.changesOnlyLimits()
	now, err := k.editable(ctx, guest, *plan)
	if err != nil {
		return err
	}
	plan.before = now.XML

	tags, err := k.planTags(ctx, now.Domain, args)
	if err != nil {
		return err
	}
	plan.Edit = &domainedit.Edit{
		CPUs: args.CPUs, Memory: copyplan.RoundUp(args.Memory, managedlv.Mebibyte), Boot: bootOrder(args.Boot),
		Description: args.Description, Panic: args.PanicDevice, Tags: tags,
	}
	if guest.Running() {
		plan.Live = &domainedit.Edit{Description: args.Description, Tags: tags}
	}
	if err := k.planLimits(plan, args.LimitChange); err != nil {
		return err
	}
	removesPanicDevice := args.PanicDevice != nil && !*args.PanicDevice && now.Domain.Panic.Managed
	if removesPanicDevice {
		api.Warn(ctx, api.WarnProtection, "", "a crash of the operating system of guest %s is no longer noticed", guest.Name)
	}

	if err := k.planDevices(ctx, plan, guest, now.Domain, args); err != nil {
		return err
	}
	return k.listChanges(ctx, plan, now.Domain)
}

func checkValues(args request) error {
	if err := provision.CheckSize(cmp.Or(args.Memory, provision.DefaultMemory), cmp.Or(args.CPUs, 1)); err != nil {
		return err
	}
	if args.Description == nil {
		return nil
	}
	return api.CheckDescription(*args.Description)
}

// bootOrder translates the names that libvirt and other programs have for boot devices.
func bootOrder(names []string) []string {
	synonyms := map[string]string{"hd": "disk", "cd": "cdrom", "net": "network", "pxe": "network"}
	var order []string
	for _, name := range names {
		name = strings.ToLower(strings.TrimSpace(name))
		order = append(order, cmp.Or(synonyms[name], name))
	}
	return order
}

// planDevices plans what depends on the devices that the guest has.
func (k guestSet) planDevices(ctx context.Context, plan *setPlan, guest lookup.Guest, dom *domain.Domain, args request) error {
	live, _ := k.Local().Running(guest.Name) //nolint:errcheck // editable has checked it
	plan.status = live.XML
	hardware, err := domainedit.ReadHardware(live.XML, plan.before)
	if err != nil {
		return err
	}

	if args.AddCDROM {
		if err := planCDDrive(plan.Edit, guest, dom, hardware); err != nil {
			return err
		}
	}
	if args.TuneDisks {
		host, unread := k.Virt.Platform(ctx)
		tolerate.Warn(ctx, "determine whether QEMU supports I/O threads", unread)
		plan.Edit.Tuning, err = tuning(ctx, k.Deps, dom, host)
		if err != nil {
			return err
		}
	}
	if !args.dependsOnHosts() {
		return nil
	}
	return k.planHardware(ctx, plan, hardware, args)
}

// planCDDrive adds a CD drive, unless the definition has an empty one besides the spare drive of a new guest.
func planCDDrive(edit *domainedit.Edit, guest lookup.Guest, dom *domain.Domain, hardware *domainedit.Hardware) error {
	for _, drive := range dom.Drives {
		if drive.Device == "cdrom" && drive.Empty && !domainedit.IsSpareDrive(drive.Target) {
			edit.CDDrive = drive.Target
			return nil
		}
	}

	bus := hardware.CDBus()
	edit.CDDrive = domainedit.FreeTarget(bus, func(name string) bool { return guest.HasTarget(name) || hardware.HasDrive(name) })
	slot, err := hardware.Place(edit.CDDrive, bus)
	if err != nil {
		return refuse.Unsupported("%v; add the CD drive with %s", err, api.Advise("virsh edit"))
	}
	edit.CDSlot = slot
	return nil
}

// listChanges tries the edit on the definition, and describes its effect.
func (k guestSet) listChanges(ctx context.Context, plan *setPlan, dom *domain.Domain) error {
	edited, err := plan.Edit.Apply(plan.before)
	if err != nil {
		return err
	}
	plan.after, err = k.Editor().Finish(ctx, edited)
	if err != nil {
		return err
	}
	plan.Changes, err = domainedit.Differences(plan.before, plan.after)
	if err != nil {
		return err
	}

	if tags := plan.Edit.Tags; tags != nil && !slices.Equal(*tags, dom.Tags) {
		plan.Changes = append(plan.Changes, "tags: "+cmp.Or(strings.Join(*tags, ", "), "none"))
	}
	if len(plan.Changes) == 0 && !bytes.Equal(plan.before, plan.after) {
		plan.Changes = []string{"settings of its devices"}
	}
	return nil
}
