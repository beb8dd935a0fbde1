package picored

// Files returns the sorted names of the files that the handler may write.
func Files() []string {
	return names(localFiles)
}

// Actions returns the sorted names of the actions that the handler may run.
func Actions() []string {
	return names(localActions)
}

// File returns the file that the config key names, or else the only one that the handler is granted.
func File(key string) (string, error) {
	return choose(key, "files", Files())
}

// Action returns the action that the config key names, or else the only one that the handler is granted.
func Action(key string) (string, error) {
	return choose(key, "actions", Actions())
}

// Put replaces the text of a file, then runs its check and reload commands. All goroutines pause meanwhile. The error is
// an [*Error].
func Put(file, text string) (changed bool, err error) {
	c := begin()
	defer c.end()
	localPut(valid(file), valid(text), c.address())
	if c.failed() {
		return false, readError(c, "file `"+file+"`")
	}
	return c.bool(), nil
}

// Run runs an action and waits until it ends. All goroutines pause meanwhile. The error is an [*Error].
func Run(action string, arguments ...string) error {
	c := begin()
	defer c.end()
	address, count := lower(arguments, stringSize, (*cursor).putString)
	localRun(valid(action), address, count, c.address())
	if c.failed() {
		return readError(c, "action `"+action+"`")
	}
	return nil
}

// Output is like [Run], but returns the action's standard output, without the white space at its end. The action's
// section must have share_output = true.
func Output(action string, arguments ...string) (string, error) {
	c := begin()
	defer c.end()
	address, count := lower(arguments, stringSize, (*cursor).putString)
	localOutput(valid(action), address, count, c.address())
	if c.failed() {
		return "", readError(c, "action `"+action+"`")
	}
	return c.string(), nil
}
