package statesync

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
)

// A host that is down during a start elsewhere later learns of it from the lease, but the next lock of the disk erases that. The
// starting host therefore also tags the disk with its name. Each tag is unique, and a host that gets the newest state notes it as
// seen, so no clocks are compared.

// missedPrefix begins each model.TagStarted of a guest. The time and the host follow.
func missedPrefix(uuid string) string { return model.TagStarted + "1:" + uuid + ":" }

// volumesOf returns the volumes of holds with their tags, which the start has just verified.
func (s *States) volumesOf(holds []model.Hold) []model.Volume {
	var volumes []model.Volume
	for _, h := range holds {
		volume := h.Target()
		listed := s.engine.Catalog.CachedWhere(func(v model.Volume) bool { return v.ID == h.Volume })
		if len(listed) > 0 {
			volume = listed[0]
		}
		volumes = append(volumes, volume)
	}
	return volumes
}

// wasMissed reports whether a host of the lockspace has not answered the survey of a start.
func (s *States) wasMissed(subject stateSubject, survey stateSurvey) bool {
	if s.engine.Scope.CheckMutable(subject.vg) != nil { // it takes no tags
		return false
	}
	table, _ := s.engine.Locks.LastHosts(subject.vg)
	for _, host := range table {
		isMember := host.Name != "" && !s.engine.Scope.Retired(subject.vg, host)
		if isMember && !host.Self && !survey.hasAnswered(host.Name) {
			return true
		}
	}
	return len(survey.silent) > 0
}

// tagMissedStart returns the new tag. It does not wait for long, because a host that has just failed can hold the lock of the VG.
// Without the tag, the lease still names this host.
func (s *States) tagMissedStart(ctx context.Context, uuid string, disk model.Volume) string {
	tag := fmt.Sprintf("%s%d:%s", missedPrefix(uuid), time.Now().UnixNano(), s.engine.Host)

	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	s.logFailure(uuid, s.engine.Editor.ChangeTags(ctx, disk, []string{tag}, disk.TagsWith(model.TagStarted)))
	return tag
}

// unseenStarters returns the hosts that have started the guest without the knowledge of any host that has answered.
func (v stateSurvey) unseenStarters(subject stateSubject) []string {
	var hosts []string
	for _, tag := range subject.missed {
		isSeen := slices.ContainsFunc(v.copies, func(hostCopy stateCopy) bool { return slices.Contains(hostCopy.SeenStartTags, tag) })
		if !isSeen {
			_, host, _ := strings.Cut(strings.TrimPrefix(tag, missedPrefix(subject.dom.UUID)), ":")
			hosts = append(hosts, host)
		}
	}
	return hosts
}
