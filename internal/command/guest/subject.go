package guest

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/running"
)

// subject is the live and the persistent configuration of a guest on this host.
type subject struct {
	running *domain.Domain // nil: it does not run here
	defined *domain.Domain // nil: it is not defined here
	status  []byte         // the document of running
	uuid    string
	current lookup.Guest
}

// subjectOf finds a guest by name and resolves --live and --config. It refuses a guest with an active libvirt job, other
// than a block job.
func subjectOf(ctx context.Context, d deps.Deps, name string, persistent bool, live, config *bool) (s subject, err error) {
	s.current, err = d.Lookup().Resolve(ctx, name)
	if err != nil {
		return s, err
	}
	if persistent {
		*live = *live || s.current.Running()
		*config = true
	}

	isOnlyDefinition := *config && !*live
	unlocated := s.current.CheckLocated()
	if unlocated != nil && (persistent || !isOnlyDefinition) {
		return s, unlocated
	}
	runsElsewhere := s.current.Running() && s.current.Host != d.Host
	anyHostWillDo := isOnlyDefinition && (runsElsewhere || unlocated != nil)
	if err := s.current.CheckHere(); err != nil && !anyHostWillDo {
		return s, err
	}

	s.defined, err = d.Local().Defined(name)
	if err != nil {
		return s, err
	}
	dom, isRunning, err := d.Local().Find(name)
	if err != nil {
		return s, err
	}
	if isRunning {
		active, err := d.Local().Active(name)
		if err != nil {
			return s, err
		}
		s.running = dom
		s.status = active.XML
	}
	s.uuid = dom.UUID
	return s, s.where(name, d.Host, live, config)
}

// hardware reads the controllers and addresses of the guest.
func (s subject) hardware(d deps.Deps) (_ *domainedit.Hardware, err error) {
	var definition []byte
	if s.defined != nil {
		definition, err = d.Local().Document(s.defined.Name)
		if err != nil {
			return nil, err
		}
	}
	return domainedit.ReadHardware(s.status, definition)
}

// where validates --live and --config. Without either, it selects all that this host has of the guest.
func (s subject) where(name, host string, live, config *bool) error {
	switch {
	case !*live && !*config:
		*live = s.running != nil
		*config = s.defined != nil
	case *live && s.running == nil:
		return refuse.BadRequest("guest %s is not running on %s; specify --config to change its definition", name, host)
	case *config && s.defined == nil:
		return refuse.BadRequest("guest %s is not defined on %s; specify --live to change the running guest", name, host)
	}
	return nil
}

// observeDisk reports whether the running guest and its definition have the volume at a target. An empty volume
// matches any medium in a CD drive.
func observeDisk(d deps.Deps, guest, uuid, name, volume string, id model.VolumeID) (live, config bool, err error) {
	snap, err := d.Guests.Observe()
	if err != nil {
		return false, false, refuse.Undetermined("cannot determine the state of guest %s: %v", guest, err)
	}
	has := func(doc *domain.Domain) (bool, error) {
		if volume == "" {
			drive := driveOf(doc, name)
			return drive.Device == deviceCDROM && !drive.Empty, nil
		}
		for _, disk := range doc.Disks {
			if disk.Target == name {
				return d.GuestDisks().IsAt(disk.Source, volume, id)
			}
		}
		return false, nil
	}
	switch snap.Liveness(uuid, guest) {
	case running.Unknown:
		return false, false, refuse.Undetermined("cannot determine whether guest %s is running on %s", guest, d.Host)
	case running.Alive:
		doc, err := domain.ParseStatus(snap.ByUUID[uuid].XML)
		if err != nil {
			return false, false, refuse.Undetermined("cannot read the disks of guest %s: %v", guest, err)
		}
		live, err = has(doc)
		if err != nil {
			return false, false, err
		}
	case running.Gone:
	}
	doc, err := d.Local().Defined(guest)
	if err != nil || doc == nil || doc.UUID != uuid {
		return live, false, err
	}
	config, err = has(doc)
	return live, config, err
}

func places(live, config bool) string {
	switch {
	case live && config:
		return ", both live and in its definition"
	case config:
		return " in its definition"
	}
	return ""
}

// judgeDrive judges a change of a drive whose executor is unavailable. A live-only change has ended with the host; a definition
// must be checked there.
func judgeDrive(ctx context.Context, d deps.Deps, executor, guest string, liveOnly bool) error {
	if liveOnly && d.Engine.Off(ctx, executor) {
		return kind.Failed("%s is powered off, so guest %s has stopped", executor, guest)
	}
	return kind.Undecided("the result can be determined only on %s; check guest %s there with %s, "+
		"then run 'virtlvm command resolve ID'", executor, guest, api.Advise("virsh dumpxml"))
}

// affected lists the documents that --live and --config select.
func (s subject) affected(live, config bool) (docs []*domain.Domain) {
	if live {
		docs = append(docs, s.running)
	}
	if config {
		docs = append(docs, s.defined)
	}
	return docs
}

// warnDefinedElsewhere warns of a change that was meant to last, if the guest is transient here and only other hosts define it.
func (s subject) warnDefinedElsewhere(ctx context.Context, d deps.Deps) {
	if s.defined != nil {
		return
	}
	all, err := d.Lookup().Everywhere(ctx, lookup.Query{UUID: s.uuid})
	tolerate.Warn(ctx, "look for a definition of the guest on the other hosts", err)
	for _, c := range all.Copies {
		if c.Defined {
			api.Warn(ctx, api.WarnLiveOnly, c.Host, "guest %s is transient where it runs, so its definition on %s is unchanged; "+
				"to keep the change, repeat the command with --config --host %[2]s", c.Name, c.Host)
			return
		}
	}
}

// deferToStop turns the refusal to plug or unplug a disk into the stop of a preview, if the request also changes the definition and
// would therefore succeed once the guest has stopped. Otherwise it returns the refusal.
func (s subject) deferToStop(ctx context.Context, refusal error, config bool) (command.RequiredStop, error) {
	_, needsStop := errors.AsType[noHotplug](refusal)
	if needsStop && config && stopfirst.Applies(ctx, s.current) {
		return command.RequiredStop{Guest: s.current.Name, Obstacle: refusal}, nil
	}
	return command.RequiredStop{}, refusal
}

// noHotplug is a refusal that applies only while the guest runs.
type noHotplug struct{ error }

func (e noHotplug) Unwrap() error { return e.error }
