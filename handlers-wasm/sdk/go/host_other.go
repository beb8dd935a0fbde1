//go:build !wasip1

package picored

// Outside WebAssembly the package only compiles, so that editors work and go test can run code that does not call the host.

const noHost = "picored: the host's functions exist only in a component; use picored handler test"

var _, _ = describe, handle

func clusterNode(result uint32)                  { panic(noHost) }
func clusterMembers(result uint32)               { panic(noHost) }
func clusterApps(result uint32)                  { panic(noHost) }
func clusterEndpoints(app string, result uint32) { panic(noHost) }
func clusterInstances(app string, result uint32) { panic(noHost) }
func clusterRevision(result uint32)              { panic(noHost) }
func httpStart(method, url string, headers, count uint32, body *byte, length uint32) uint32 {
	panic(noHost)
}

func httpWait(milliseconds, result uint32)                       { panic(noHost) }
func httpCancel(id uint32)                                       { panic(noHost) }
func localFiles(result uint32)                                   { panic(noHost) }
func localActions(result uint32)                                 { panic(noHost) }
func localPut(file, text string, result uint32)                  { panic(noHost) }
func localRun(action string, arguments, count, result uint32)    { panic(noHost) }
func localOutput(action string, arguments, count, result uint32) { panic(noHost) }
func valuesKeys(result uint32)                                   { panic(noHost) }
func valuesGet(key string, result uint32)                        { panic(noHost) }
func configGet(key string, result uint32)                        { panic(noHost) }
func configGetAll(result uint32)                                 { panic(noHost) }
func bucketOpen(name string, result uint32)                      { panic(noHost) }
func bucketGet(bucket uint32, key string, result uint32)         { panic(noHost) }
func bucketSet(bucket uint32, key string, value *byte, length, result uint32) {
	panic(noHost)
}

func bucketDelete(bucket uint32, key string, result uint32) { panic(noHost) }
func bucketExists(bucket uint32, key string, result uint32) { panic(noHost) }
func bucketListKeys(bucket, hasCursor uint32, cursor uint64, result uint32) {
	panic(noHost)
}

func loggingLog(level uint32, context, message string) { panic(noHost) }
