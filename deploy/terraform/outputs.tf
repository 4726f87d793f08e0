locals {
  destination = var.topic ? aws_sns_topic.topic[0].arn : one(values(aws_sqs_queue.queue)).url

  chart_accounts = {
    for key, account in local.service_accounts : key => {
      name        = account.name
      annotations = { for arn in [aws_iam_role.role[key].arn] : "eks.amazonaws.com/role-arn" => arn if local.has_irsa }
    }
  }

  dispatcher_values = merge(
    {
      defaults = merge(
        { queueUrl = local.destination },
        # Also without filters: one can be added at any time, and SNS documents no number as large as an id.
        { for _ in aws_sns_topic.topic : "settings" => { snsSafeAttributes = true } },
      )
    },
    { for key, account in local.chart_accounts : "serviceAccounts" => { dispatcher = account } if key == "dispatcher" },
  )

  inbox_values = {
    for name, queue in aws_sqs_queue.queue : name => merge(
      { queueUrl = queue.url },
      { for key, account in local.chart_accounts : "serviceAccount" => account if key == "${name}-receiver" },
    )
  }

  # A release has one namespace, and a receiver can assume its role only in its own.
  inboxes_beside_dispatchers = {
    for name, values in local.inbox_values : name => values
    if local.consumers[name].namespace == local.namespaces.dispatcher
  }
}

output "helm_values" {
  description = "A values file for a release with the dispatchers and the inbox of every consumer in their namespace."
  value       = yamlencode(merge(local.dispatcher_values, { inboxes = local.inboxes_beside_dispatchers }))

  # A pod gets its identity only when it is created.
  depends_on = [aws_iam_role_policy_attachment.role, aws_eks_pod_identity_association.role]
}

output "dispatcher" {
  description = "What dispatchers need: destination (for --queue-url), policy_arn, role_name and helm_values."
  value = {
    destination = local.destination
    policy_arn  = aws_iam_policy.policy["dispatcher"].arn
    role_name   = try(aws_iam_role.role["dispatcher"].name, null)
    helm_values = yamlencode(local.dispatcher_values)
  }

  depends_on = [aws_iam_role_policy_attachment.role, aws_eks_pod_identity_association.role]
}

output "consumers" {
  description = "For each consumer: its queues, the policies for receiving and resending, role_name and helm_values."
  value = {
    for name, queue in aws_sqs_queue.queue : name => {
      queue_url             = queue.url
      queue_arn             = queue.arn
      dead_letter_queue_url = aws_sqs_queue.dead_letter[name].url
      undelivered_queue_url = try(aws_sqs_queue.undelivered[name].url, null)
      policy_arn            = aws_iam_policy.policy["${name}-receiver"].arn
      resend_policy_arn     = aws_iam_policy.policy["${name}-resend"].arn
      role_name             = try(aws_iam_role.role["${name}-receiver"].name, null)
      helm_values           = yamlencode({ inboxes = { (name) = local.inbox_values[name] } })
    }
  }

  depends_on = [aws_iam_role_policy_attachment.role, aws_eks_pod_identity_association.role]
}

output "kms_key_arn" {
  description = "The customer managed key, or null."
  value       = local.kms_key_arn
}

output "sns_key_policy_statement" {
  description = "The statement, in JSON, that the policy of an existing key needs if there is a topic."
  value       = jsonencode(local.sns_key_statement)
}
