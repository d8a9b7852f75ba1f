# Argo CD's health checks for Fairlead's resources. Merge them into its ConfigMap:
#   kubectl patch configmap argocd-cm --namespace argocd --patch-file config/argocd/health.yaml
data:
  resource.customizations.health.fairlead.dev_BrokerCluster: &script |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function holds(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end

    local ready = conditions.Ready
    if ready == nil or status.observedGeneration ~= obj.metadata.generation then
      return { status = "Progressing", message = "Waiting for the Fairlead operator" }
    end

    local health = "Healthy"
    if holds("Stalled") or (holds("Degraded") and not holds("Reconciling")) then
      health = "Degraded"
    elseif ready.reason == "Stopped" or ready.reason == "UpgradePaused" or ready.reason == "ReconciliationPaused" then
      health = "Suspended"
    elseif holds("Reconciling") or not holds("Ready") then
      health = "Progressing"
    end
    return { status = health, message = ready.message }
  resource.customizations.health.fairlead.dev_Backup: *script
  resource.customizations.health.fairlead.dev_Bridge: *script
  resource.customizations.health.fairlead.dev_Exchange: *script
  resource.customizations.health.fairlead.dev_Policy: *script
  resource.customizations.health.fairlead.dev_Queue: *script
  resource.customizations.health.fairlead.dev_User: *script
  resource.customizations.health.fairlead.dev_Vhost: *script
