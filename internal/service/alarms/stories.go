package alarms

import "strings"

// stories returns what the log says about the hosts that have an alarm, by its key. That is history, so only a notification has it.
func (s *Service) stories(f findings) map[string]string {
	stories := map[string]string{}
	for _, a := range f.alarms {
		if host, isAboutHost := strings.CutPrefix(a.Key, "host/"); isAboutHost && s.Story != nil {
			stories[a.Key] = s.Story(host)
		}
	}
	return stories
}
