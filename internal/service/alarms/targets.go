package alarms

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/service/notify"
)

// storedTarget hides a target from release 0.2.0 if that would ignore its format, proxy or CA. That release sees only the
// name, so it queues the events but leaves their delivery to the other hosts.
type storedTarget struct {
	notify.Target
	Extended *notify.Target `json:"extended,omitempty"`
}

func storedAs(t notify.Target) *storedTarget {
	if notify.Extended(t) {
		return &storedTarget{notify.Target{Name: t.Name}, &t}
	}
	return &storedTarget{Target: t}
}

func (s storedTarget) settings() notify.Target {
	if s.Extended != nil {
		return *s.Extended
	}
	return s.Target
}

// A queue in the outbox is named after its target. A recipient that the mail server has refused has a queue of its own,
// "TARGET RECIPIENT", until it has caught up.
func queueOf(target, recipient string) string { return target + " " + recipient }

func splitQueue(queue string) (target, recipient string) {
	target, recipient, _ = strings.Cut(queue, " ")
	return target, recipient
}

// queues lists those of all targets, and of the recipients for which events wait.
func (d document) queues() []string {
	all := map[string]bool{}
	for _, name := range d.Targets.keys() {
		all[name] = true
	}
	for _, l := range d.Outbox {
		for _, queue := range l.To {
			if d.serves(queue) {
				all[queue] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// serves reports whether the target and the recipient of a queue still exist.
func (d document) serves(queue string) bool {
	name, recipient := splitQueue(queue)
	stored := d.Targets[name].Value
	if stored == nil || recipient == "" {
		return stored != nil
	}
	mail := stored.settings().Mail
	return mail != nil && slices.Contains(mail.To, recipient)
}

// dropUnserved drops the events of the targets and recipients that were deleted.
func (d *document) dropUnserved() {
	for id, l := range d.Outbox {
		d.Outbox[id] = l.only(d.serves)
	}
}

// destination returns where to deliver a queue. behind are the recipients that it omits, so that they get their events in order.
func (d document) destination(queue string) (t notify.Target, behind []string) {
	name, recipient := splitQueue(queue)
	if t = d.Targets[name].Value.settings(); t.Mail == nil {
		return t, nil
	}
	mail, queues := *t.Mail, d.queues()
	t.Mail, mail.To = &mail, nil
	for _, to := range d.Targets[name].Value.settings().Mail.To {
		if recipient == "" && slices.Contains(queues, queueOf(name, to)) {
			behind = append(behind, to)
		} else if recipient == "" || recipient == to {
			mail.To = append(mail.To, to)
		}
	}
	return t, behind
}
