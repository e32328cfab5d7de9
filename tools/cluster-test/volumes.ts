/**
 * Volumes for the Redis Cluster example on a cluster that provisions none, such as a new one from
 * kubeadm. They are the `emptyDir` folders of a pod that does nothing else, so they outlive the
 * pods of Redis, and Kubernetes removes them together with the namespace.
 */
import type { Sandbox } from './sandbox.ts';

/** The claims, their size and the image are those of helm/examples/redis-cluster.yaml. */
const CLAIMS = Array.from({ length: 6 }, (_, ordinal) => `data-redis-${ordinal}`);
const CLAIM_SIZE = '1Gi';
const REDIS_IMAGE = 'docker.io/library/redis:7.4-alpine';

/** The default of the kubelet's `--root-dir`. */
const KUBELET_ROOT = '/var/lib/kubelet';

const FOLDERS_POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'folders' },
  spec: {
    terminationGracePeriodSeconds: 1,
    volumes: CLAIMS.map((name) => ({ name, emptyDir: {} })),
    containers: [
      {
        name: 'folders',
        image: REDIS_IMAGE,
        command: ['sleep', '86400'],
        // The kubelet creates only the folders that a container mounts.
        volumeMounts: CLAIMS.map((name) => ({ name, mountPath: `/${name}` })),
      },
    ],
  },
};

/** Returns whether the cluster provisions a volume for a claim that names no storage class. */
export async function hasDefaultStorageClass(sandbox: Sandbox): Promise<boolean> {
  return (await sandbox.run('kubectl get storageclasses')).includes('(default)');
}

/** Creates a PersistentVolume for each claim of the example. No other claim can bind them. */
export async function createRedisVolumes(sandbox: Sandbox): Promise<void> {
  const { namespace } = sandbox;
  const read = (object: string, field: string): Promise<string> =>
    sandbox.run('kubectl get "$1" -o "jsonpath={$2}"', [object, field]);

  sandbox.write('folders.json', FOLDERS_POD);
  await sandbox.run(`kubectl create -f folders.json
    kubectl wait pod/folders --for condition=Ready --timeout 5m`);

  const podUid = await read('pod/folders', '.metadata.uid');
  const node = await read('pod/folders', '.spec.nodeName');
  const hostname = await read(`node/${node}`, '.metadata.labels.kubernetes\\.io/hostname');
  const namespaceUid = await read(`namespace/${namespace}`, '.metadata.uid');

  const folders = `${KUBELET_ROOT}/pods/${podUid}/volumes/kubernetes.io~empty-dir`;
  const onNode = { key: 'kubernetes.io/hostname', operator: 'In', values: [hostname] };
  const owner = { apiVersion: 'v1', kind: 'Namespace', name: namespace, uid: namespaceUid };
  const items = CLAIMS.map((name) => ({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: `${namespace}-${name}`, ownerReferences: [owner] },
    spec: {
      accessModes: ['ReadWriteOnce'],
      capacity: { storage: CLAIM_SIZE },
      claimRef: { namespace, name },
      hostPath: { path: `${folders}/${name}`, type: 'Directory' },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onNode] }] } },
    },
  }));
  sandbox.write('volumes.json', { apiVersion: 'v1', kind: 'List', items });
  await sandbox.run('kubectl create -f volumes.json');
}
