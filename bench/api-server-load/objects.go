// Generates pods and node leases in the layout that Kubernetes stores: protobuf, with managedFields as JSON inside.
//
// The pods of a workload share their images, settings and limits. Each pod has its own name, UID, node, addresses, times
// and container IDs. Consecutive numbers belong to unrelated workloads, so their keys are scattered.

package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"unsafe"
)

const (
	podPrefix      = "/registry/pods/"
	leasePrefix    = "/registry/leases/kube-node-lease/"
	workloadCount  = 1500
	hexDigits      = "0123456789abcdef"
	nameCharacters = "bcdfghjklmnpqrstvwxz2456789"
	epochSeconds   = 1_790_000_000
)

var words = strings.Fields(`account agent api archive audit auth backup batch billing broker bucket cache cart catalog
	checkout client cluster config consumer content database delivery edge event export feature feed fraud gateway graph
	identity image index ingest inventory ledger limit log mail media metrics model notify order partner payment policy
	pool price profile proxy queue ranking region replica report retry review router schema search session shard shipping
	storage stream sync tenant timeout token topic trace upload user vault worker`)

type resource struct {
	prefix string
	count  int
	key    func(n int) string
	value  func(n int, version int64) string
}

type workload struct {
	namespace, replicaSet, metadata, managedFields string
	containers                                     []container
}

type container struct{ name, image, imageID, spec, managedFields string }

func newLeases() resource {
	key := func(n int) string { return leasePrefix + nodeName(n) }
	return resource{leasePrefix, *nodeCount, key, func(n int, version int64) string {
		r, name := seeded('l', n), nodeName(n)
		owner := r.uid()
		managed := `{"f:metadata":{` + ownerFields(owner) + `},"f:spec":{` + fields("holderIdentity leaseDurationSeconds renewTime") + `}}`
		renewed := message(epochSeconds+int(version/800), 1000*seeded('r', n+int(version)).IntN(1e6))
		metadata := message(name, "", "kube-node-lease", "", r.uid(), r.time(), message("Node", name, owner, "v1"), manager("kubelet", renewed, managed))
		return envelope("coordination.k8s.io/v1", "Lease", message(metadata, message(name, 40, renewed)))
	}}
}

func newPods() resource {
	var sidecars []container
	for i := range 8 {
		sidecars = append(sidecars, newContainer(seeded('s', i), "platform", 2+2*i))
	}
	var workloads []workload
	for i := range workloadCount {
		workloads = append(workloads, newWorkload(seeded('w', i), sidecars))
	}
	identify := func(n int) (*workload, string) {
		// A few workloads have thousands of pods, and most have dozens.
		share := seeded('k', n).Float64()
		w := &workloads[int(share*share*workloadCount)]
		// The factor is coprime to the number of suffixes, so the names are unique.
		suffix := make([]byte, 5)
		for i, rest := 0, n*8_868_113; i < len(suffix); i, rest = i+1, rest/len(nameCharacters) {
			suffix[i] = nameCharacters[rest%len(nameCharacters)]
		}
		return w, w.replicaSet + "-" + string(suffix)
	}
	return resource{podPrefix, *podCount, func(n int) string {
		w, name := identify(n)
		return podPrefix + w.namespace + "/" + name
	}, func(n int, version int64) string {
		w, name := identify(n)
		return w.pod(name, seeded('p', n), seeded('v', n+int(version)<<24))
	}}
}

func newWorkload(r random, sidecars []container) workload {
	namespace, name, hash, owner := r.words(1, "")+"-prod", r.words(2, "-"), r.text(10, nameCharacters), r.uid()
	w := workload{namespace: namespace, replicaSet: name + "-" + hash}
	w.containers = append(w.containers, newContainer(r, namespace, min(180, int(22*r.ExpFloat64()))))
	for _, i := range r.Perm(len(sidecars))[:min(4, int(1.1*r.ExpFloat64()))] {
		w.containers = append(w.containers, sidecars[i])
	}
	w.metadata = message(message("app.kubernetes.io/name", name), message("pod-template-hash", hash), message("ReplicaSet", w.replicaSet, owner, "apps/v1", 1, 1))
	annotations, containers := "", ""
	for range 1 + r.IntN(8) {
		key := r.words(1, "") + ".example.com/" + r.words(2, "-")
		w.metadata += message(message(key, r.setting()))
		annotations += " " + key
	}
	for _, c := range w.containers {
		containers += "," + c.managedFields
	}
	w.managedFields = fmt.Sprintf(`{"f:metadata":{"f:annotations":{%s},"f:generateName":{},"f:labels":{%s},%s},"f:spec":{"f:containers":{%s},%s}}`,
		fields(annotations), fields("app.kubernetes.io/name pod-template-hash"), ownerFields(owner), containers[1:],
		fields("dnsPolicy enableServiceLinks restartPolicy schedulerName securityContext serviceAccountName terminationGracePeriodSeconds"))
	return w
}

func newContainer(r random, team string, settings int) container {
	name, port := r.words(2, "-"), 1024+r.IntN(9000)
	repository := "registry.example.com/" + team + "/" + name
	image := fmt.Sprintf("%s:v%d.%d-%s", repository, r.IntN(9), r.IntN(99), r.text(8, hexDigits))
	env, envFields := "", `".":{}`
	for range settings {
		variable := strings.ToUpper(r.words(2+r.IntN(2), "_"))
		env += message(message(variable, r.setting()))
		envFields += "," + element("name", variable, fields("name value"))
	}
	amounts := func() string {
		return message(message("cpu", fmt.Sprint(50+50*r.IntN(40), "m")), message("memory", fmt.Sprint(64<<r.IntN(7), "Mi")))
	}
	probe := func(path string) string { return message(message(path, port, "", "HTTP"), r.IntN(30), 1, 10, 1, 3) }
	spec := message(name, image, message("http", 0, port, "TCP"), env, amounts(), amounts(), probe("/healthz"), probe("/readyz"), "/dev/termination-log", "IfNotPresent", "File")
	managed := fmt.Sprintf(`"f:env":{%s},"f:livenessProbe":{%s},"f:readinessProbe":{%[2]s},"f:resources":{"f:limits":{%s},"f:requests":{%[3]s}},%s`,
		envFields, fields("failureThreshold httpGet path port scheme periodSeconds successThreshold timeoutSeconds"), fields("cpu memory"),
		fields("image imagePullPolicy name ports containerPort protocol terminationMessagePath terminationMessagePolicy"))
	return container{name, image, repository + "@sha256:" + r.text(64, hexDigits), spec, element("name", name, managed)}
}

var (
	conditionFields = fields("lastProbeTime lastTransitionTime status type")
	statusFields    = fields("containerStatuses hostIP hostIPs phase podIP startTime")
	tokenSources    = message(message("", 3607, "token"), message("kube-root-ca.crt", "ca.crt", "ca.crt"), message("namespace", "v1", "metadata.namespace"), 420)
	tolerations     = message("node.kubernetes.io/not-ready", "Exists", "", "NoExecute", 300) + message("node.kubernetes.io/unreachable", "Exists", "", "NoExecute", 300)
)

// pod draws what a pod keeps for life from fixed, and what an update changes from changing.
func (w *workload) pod(name string, fixed, changing random) string {
	node, created, changed := fixed.IntN(*nodeCount), fixed.time(), changing.time()
	hostIP, podIP := fmt.Sprintf("10.0.%d.%d", node/250, node%250), fmt.Sprintf("10.%d.%d.%d", 64+node/256, node%256, fixed.IntN(250))
	volume := "kube-api-access-" + fixed.text(5, nameCharacters)
	mount := message(volume, 1, "/var/run/secrets/kubernetes.io/serviceaccount")
	var specs, statuses, conditions, managed string
	for _, c := range w.containers {
		specs += message(c.spec, mount)
		statuses += message(c.name, changing.time(), 1, changing.IntN(4), c.image, c.imageID, "containerd://"+changing.text(64, hexDigits), 1, mount)
	}
	for _, condition := range []string{"PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"} {
		conditions += message(condition, "True", "", changed, "", "")
		managed += "," + element("type", condition, conditionFields)
	}
	managed = `{"f:status":{"f:conditions":{` + managed[1:] + "}," + statusFields + `,"f:podIPs":{` + element("ip", podIP, `"f:ip":{}`) + "}}}"
	network := message("cni.projectcalico.org/containerID", fixed.text(64, hexDigits), "cni.projectcalico.org/podIP", podIP+"/32")
	return envelope("v1", "Pod", message(
		message(name, w.replicaSet+"-", w.namespace, "", fixed.uid(), created, w.metadata, network,
			manager("kube-controller-manager", created, w.managedFields), manager("kubelet", changed, managed)),
		message(message(volume, tokenSources), specs, "Always", 30, "ClusterFirst", nodeName(node), "default-scheduler", tolerations, "PreemptLowerPriority"),
		message("Running", conditions, hostIP, podIP, created, statuses, "Burstable", message(podIP), message(hostIP))))
}

func nodeName(n int) string {
	return fmt.Sprintf("pool-%s-%d", seeded('n', n).text(8, hexDigits), n)
}

// message encodes strings and integers as consecutive protobuf fields. The field numbers are not Kubernetes' own.
func message(values ...any) string {
	size := 0
	for _, value := range values {
		text, _ := value.(string)
		size += 1 + binary.MaxVarintLen32 + len(text)
	}
	encoded := make([]byte, 0, size)
	for i, value := range values {
		switch tag := byte(i+1) << 3; value := value.(type) {
		case int:
			encoded = binary.AppendUvarint(append(encoded, tag), uint64(value))
		case string:
			encoded = append(binary.AppendUvarint(append(encoded, tag|2), uint64(len(value))), value...)
		}
	}
	return unsafe.String(unsafe.SliceData(encoded), len(encoded))
}

func envelope(version, kind, object string) string {
	return "k8s\x00" + message(message(version, kind), object, "", "")
}

func manager(name, time, managedFields string) string {
	return message(name, "Update", "v1", time, "FieldsV1", managedFields)
}

func fields(names string) string {
	return `"f:` + strings.Join(strings.Fields(names), `":{},"f:`) + `":{}`
}

func element(key, value, fields string) string {
	return `"k:{\"` + key + `\":\"` + value + `\"}":{".":{},` + fields + "}"
}

func ownerFields(uid string) string {
	return `"f:ownerReferences":{".":{},"k:{\"uid\":\"` + uid + `\"}":{}}`
}

type random struct{ *rand.Rand }

func seeded(purpose rune, n int) random {
	return random{rand.New(rand.NewPCG(uint64(purpose), uint64(n)))}
}

func (r random) text(length int, alphabet string) string {
	text := make([]byte, length)
	for i := range text {
		text[i] = alphabet[r.IntN(len(alphabet))]
	}
	return string(text)
}

func (r random) uid() string {
	digits := r.text(32, hexDigits)
	return digits[:8] + "-" + digits[8:12] + "-" + digits[12:16] + "-" + digits[16:20] + "-" + digits[20:]
}

func (r random) time() string {
	return message(epochSeconds+r.IntN(30*86_400), 0)
}

func (r random) words(count int, separator string) string {
	chosen := make([]string, count)
	for i := range chosen {
		chosen[i] = words[r.IntN(len(words))]
	}
	return strings.Join(chosen, separator)
}

func (r random) setting() string {
	choices := []string{"true", fmt.Sprint(r.IntN(10_000)), r.words(3, "-"), "/" + r.words(4, "/"), r.text(40, hexDigits),
		fmt.Sprintf("https://%s.svc.cluster.local:%d", r.words(2, "."), 1024+r.IntN(9000))}
	return choices[r.IntN(len(choices))]
}
