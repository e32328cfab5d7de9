/** Describes the namespace after a failure, because the test then deletes the namespace. */
import { messageOf } from './output.ts';
import { GATEWAYS } from './release.ts';
import type { Sandbox } from './sandbox.ts';

const READY_STATES = `{range .items[*]}{.metadata.name} \
{.status.conditions[?(@.type=="Ready")].status}{"\\n"}{end}`;

// Any of these commands can fail, and a frozen Redis never replies.
const SCRIPT = `set +e; exec 2>&1
  kubectl get pods,pvc -o wide
  kubectl get events --field-selector type=Warning
  kubectl logs ${GATEWAYS} --prefix --tail -1 | grep -v '"msg":"request"' | tail -40

  for pod in $(kubectl get pods -l app=redis -o "jsonpath=$1" | awk '$2 != "True" { print $1 }'); do
    printf '\\n%s is not ready\\n' "$pod"
    kubectl get pod "$pod" -o 'jsonpath={.status}{"\\n"}'
    kubectl exec "$pod" -- timeout 5 redis-cli info replication
    kubectl exec "$pod" -- timeout 5 redis-cli cluster nodes
    kubectl logs "$pod" --tail 100
  done
  true`;

/** Returns the pods, the warnings, the log of Sluice, and the state of unready Redis pods. */
export function diagnose(sandbox: Sandbox): Promise<string> {
  return sandbox.run(SCRIPT, [READY_STATES]).catch(messageOf);
}
