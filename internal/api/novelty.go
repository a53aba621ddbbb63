package api

import "encoding/json"

// Novelty returns what an executor with release 0.5.0 would accept, but not do as this release promises. The text completes the
// sentence "its release cannot", and is empty if there is no such thing. The origin then does not send the command there.
//
// A new argument or command type needs no case, because every executor refuses what it does not know. A changed default does,
// as does a new rule that the executor must enforce.
func Novelty(kind string, args json.RawMessage) string {
	switch kind {
	default:
		return ""
	}
}

// RefuseNovelty returns the error for a command that a host with release 0.5.0 cannot run.
func RefuseNovelty(host, kind, novelty string) error {
	return Errorf(KindUnsupported, "cannot run %s on %s: its release, %s, cannot %s; upgrade virtlvm there", kind, host, OldestPeer, novelty)
}

func noveltyOf[A any](args json.RawMessage, judge func(A) string) string {
	var a A
	if json.Unmarshal(args, &a) != nil {
		return "" // the executor refuses them
	}
	return judge(a)
}
