package picored

// The contract's functions, as the canonical ABI flattens them. A result is written to the address in the last parameter.

//go:wasmexport picored:handler/guest@0.1.4#describe
func exportDescribe() uint32 { return describe() }

//go:wasmexport picored:handler/guest@0.1.4#handle
func exportHandle(event uint32) uint32 { return handle(event) }

// The host resizes an allocation only to transcode a string, and both sides use UTF-8.
//
//go:wasmexport cabi_realloc
//go:nosplit
func exportRealloc(old, _, _, size uint32) uint32 {
	offset, ok := allocate(size)
	if old != 0 || !ok {
		return ^uint32(7) // The host traps on an address outside the memory.
	}
	return addressOf(offset)
}

//go:wasmimport picored:handler/cluster@0.1.4 node
func clusterNode(result uint32)

//go:wasmimport picored:handler/cluster@0.1.4 members
func clusterMembers(result uint32)

//go:wasmimport picored:handler/cluster@0.1.4 apps
func clusterApps(result uint32)

//go:wasmimport picored:handler/cluster@0.1.4 endpoints
func clusterEndpoints(app string, result uint32)

//go:wasmimport picored:handler/cluster@0.1.4 instances
func clusterInstances(app string, result uint32)

//go:wasmimport picored:handler/cluster@0.1.4 revision
func clusterRevision(result uint32)

//go:wasmimport picored:handler/http@0.1.4 start
func httpStart(method, url string, headers, count uint32, body *byte, length uint32) uint32

//go:wasmimport picored:handler/http@0.1.4 wait
func httpWait(milliseconds, result uint32)

//go:wasmimport picored:handler/http@0.1.4 cancel
func httpCancel(id uint32)

//go:wasmimport picored:handler/local@0.1.4 files
func localFiles(result uint32)

//go:wasmimport picored:handler/local@0.1.4 actions
func localActions(result uint32)

//go:wasmimport picored:handler/local@0.1.4 put
func localPut(file, text string, result uint32)

//go:wasmimport picored:handler/local@0.1.4 run
func localRun(action string, arguments, count, result uint32)

//go:wasmimport picored:handler/local@0.1.4 output
func localOutput(action string, arguments, count, result uint32)

//go:wasmimport picored:handler/values@0.1.4 keys
func valuesKeys(result uint32)

//go:wasmimport picored:handler/values@0.1.4 get
func valuesGet(key string, result uint32)

//go:wasmimport wasi:config/store@0.2.0-rc.1 get
func configGet(key string, result uint32)

//go:wasmimport wasi:config/store@0.2.0-rc.1 get-all
func configGetAll(result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft open
func bucketOpen(name string, result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft [method]bucket.get
func bucketGet(bucket uint32, key string, result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft [method]bucket.set
func bucketSet(bucket uint32, key string, value *byte, length, result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft [method]bucket.delete
func bucketDelete(bucket uint32, key string, result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft [method]bucket.exists
func bucketExists(bucket uint32, key string, result uint32)

//go:wasmimport wasi:keyvalue/store@0.2.0-draft [method]bucket.list-keys
func bucketListKeys(bucket, hasCursor uint32, cursor uint64, result uint32)

//go:wasmimport wasi:logging/logging@0.1.0-draft log
func loggingLog(level uint32, context, message string)
