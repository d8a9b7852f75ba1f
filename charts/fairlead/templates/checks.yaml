{{- /* This file creates no object. It refuses combinations of values and releases that cannot work. */}}
{{- $hasOperator := include "fairlead.hasOperator" . }}
{{- $ours := include "fairlead.namespaces" . | splitList "," | compact }}
{{- if not (or $hasOperator .Values.cluster.enabled) }}
{{- fail "\n\noperator.enabled and cluster.enabled are both false, so the release would be empty\n" }}
{{- end }}
{{- if and $ours (not $hasOperator) }}
{{- fail "\n\noperator.namespaces is set, but operator.enabled is false: set it in the release that has the operator\n" }}
{{- end }}
{{- if and $ours .Values.cluster.enabled (not (has .Release.Namespace $ours)) }}
{{- fail (printf "\n\ncluster.enabled creates a broker in the namespace %q: add that to operator.namespaces\n" .Release.Namespace) }}
{{- end }}
{{- /* A Role that cannot be created would end an upgrade after the operator has lost its previous permissions. */}}
{{- if and $ours (lookup "v1" "Namespace" "" "default") }}
{{- range $name := without $ours .Release.Namespace }}
{{- if not (lookup "v1" "Namespace" "" $name) }}
{{- fail (printf "\n\noperator.namespaces has %q, which does not exist: create that namespace, or remove it from the list\n" $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* `helm template` and Argo CD cannot look this up. The operator then finds the other one, and waits. */}}
{{- if and $hasOperator .Release.IsInstall }}
{{- range $role := (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "").items }}
{{- $annotations := $role.metadata.annotations | default dict }}
{{- $release := get $annotations "meta.helm.sh/release-name" }}
{{- $namespace := get $annotations "meta.helm.sh/release-namespace" }}
{{- $isOperator := and $release (hasSuffix "-operator" $role.metadata.name) (eq (dig "labels" "app.kubernetes.io/name" "" $role.metadata) "fairlead-operator") }}
{{- if and $isOperator (ne $role.metadata.name (include "fairlead.clusterWide" $)) }}
{{- $theirs := get $annotations "fairlead.dev/namespaces" | splitList "," | compact }}
{{- $both := concat $ours $theirs }}
{{- if or (not $ours) (not $theirs) (ne (len $both) (len (uniq $both))) (eq $namespace $.Release.Namespace) }}
{{- fail (printf "\n\nthe release %q in the namespace %q already has an operator. To add only a broker, use\n--set operator.enabled=false,cluster.enabled=true. Two operators need different namespaces, both for their releases and in\noperator.namespaces.\n" $release $namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
